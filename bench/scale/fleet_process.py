"""`python -m bench.scale.fleet_process ADDRESS TOKEN COUNT [--grpcio]`: run simulated agents.

It prints the agents' counts as a line of JSON after each change, until its standard input closes.
SIGUSR1 switches the samples in heartbeats off, and SIGUSR2 on again. A line of input, from
`Fleet.start_traffic`, makes the agents report requests.
"""

from __future__ import annotations

import asyncio
import gc
import logging
import random
import resource
import signal
import sys

import msgspec
import structlog
import uvloop

from bench.scale.agent import Counts, Shared, SimulatedAgent
from bench.scale.traffic import COUNT, SimulatedGateway
from protos.skep.v1.ca_pb2 import IssueNodeCertificateRequest
from skep.api.types.monitoring.traffic import TaskTraffic
from skep.pki.certificates import new_csr
from skep.pki.channels import Credentials
from skep.pki.keys import key_to_pem, new_key
from skep.pki.manager_channel import open_manager_channel
from skep.pki.root import open_join_channel
from skep.pki.tokens import parse_join_token
from skep.transport.any_stub import AnyStub

_MAX_CONCURRENT_JOINS = 64
# With thousands of handshakes at once, this process would miss its own time-outs.
_MAX_STARTING_AGENTS = 256
_POLL_INTERVAL_S = 0.02


async def join_nodes(address: str, token: str, count: int, shared: Shared) -> list[SimulatedAgent]:
    """Join `count` nodes. Each loads its certificate while the manager signs the next ones."""
    slots = asyncio.Semaphore(_MAX_CONCURRENT_JOINS)
    async with open_join_channel(address, parse_join_token(token), open_manager_channel) as channel:

        async def join_node(number: int) -> SimulatedAgent:
            async with slots:
                key = new_key()
                request = IssueNodeCertificateRequest(signing_request=new_csr(key), token=token)
                issued = await AnyStub(channel, "skep.v1.CA").IssueNodeCertificate(
                    request, timeout=60
                )
            credentials = Credentials(roots=issued.roots, chain=issued.chain, key=key_to_pem(key))
            return SimulatedAgent(number, address, credentials, shared)

        return list(await asyncio.gather(*map(join_node, range(count))))


async def print_counts(counts: Counts) -> None:
    """Print the counts whenever they have changed."""
    last = b""
    while True:
        if (line := msgspec.json.encode(counts)) != last:
            print(line.decode(), flush=True)
            last = line
        await asyncio.sleep(_POLL_INTERVAL_S)


def start_traffic(agents: list[SimulatedAgent], line: bytes) -> None:
    """Give each agent a gateway with a random choice of services."""
    tasks, busy_services = msgspec.json.decode(line, type=tuple[list[tuple[str, str]], int])
    rows: dict[str, list[TaskTraffic]] = {}
    for service_id, task_id in tasks:
        rows.setdefault(service_id, []).append(TaskTraffic(service_id, task_id, COUNT))
    for agent in agents:
        agent.gateway = SimulatedGateway(dict(random.sample([*rows.items()], busy_services)))


async def main(address: str, token: str, count: int) -> None:
    """Join all agents, and then start them as fast as they get sessions."""
    shared = Shared(Counts(), uses_grpcio="--grpcio" in sys.argv)
    loop = asyncio.get_running_loop()
    for signum, sends_samples in ((signal.SIGUSR1, False), (signal.SIGUSR2, True)):
        loop.add_signal_handler(signum, setattr, shared, "sends_samples", sends_samples)
    agents = await join_nodes(address, token, count, shared)
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(print_counts(shared.counts))]
        for started, agent in enumerate(agents):
            # The counts are plain numbers, with no event to wait for.
            while started - shared.counts.sessions >= _MAX_STARTING_AGENTS:  # noqa: ASYNC110
                await asyncio.sleep(_POLL_INTERVAL_S)
            tasks.append(group.create_task(agent.run()))
        while line := await asyncio.to_thread(sys.stdin.buffer.readline):
            start_traffic(agents, line)
        for task in tasks:
            task.cancel()


if __name__ == "__main__":
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))
    # A full collection would stop all agents at once for seconds, which separate hosts never do.
    gc.set_threshold(50_000, 10, 1_000_000)
    uvloop.run(main(sys.argv[1], sys.argv[2], int(sys.argv[3])))
