"""`python -m bench.swarm_control`: benchmark the managers' HTTP API, from request to fsync.

The writes create services without replicas, each synced to disk before its response. The first part
alternates between single-manager swarms of Skep and, if installed, dockerd. The second part runs
managers as separate processes with mutual TLS. Prints each result with its target, and exits with 1
if a target is missed.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from itertools import count
from pathlib import Path

from bench.swarms import swarms
from tests.integration.managers.conftest import is_settled
from tests.integration.managers.joining import join
from tests.integration.managers.process import ManagerProcess, wait_until

_SECONDS = 5.0
_ROUNDS = 5
_ROUND_SECONDS = 2.0
_numbers = count()


@dataclass(frozen=True)
class Measurement:
    """A measured value, with an optional minimum or maximum as its target."""

    name: str
    value: float
    unit: str
    at_least: float | None = None
    at_most: float | None = None

    @property
    def is_missed(self) -> bool:
        """Whether the value misses its target."""
        too_low = self.at_least is not None and self.value < self.at_least
        return too_low or (self.at_most is not None and self.value > self.at_most)

    def line(self) -> str:
        """Return the row of the table."""
        target = ""
        if self.at_least is not None:
            target = f"at least {self.at_least:g}"
        if self.at_most is not None:
            target = f"at most {self.at_most:g}"
        mark = "MISSED" if self.is_missed else ""
        return f"{self.name:<58} {self.value:>10.1f} {self.unit:<4} {target:<16} {mark}".rstrip()


class Client:
    """A keep-alive connection with minimal client overhead."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    @staticmethod
    async def open(path: Path) -> Client:
        """Connect."""
        return Client(*await asyncio.open_unix_connection(str(path), limit=1 << 26))

    async def request(self, method: str, target: str, body: bytes = b"") -> bytes:
        """Return the response body; raise RuntimeError on an HTTP error."""
        head = f"{method} /v1.41{target} HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
        self._writer.write(head.encode() + b"Content-Length: %d\r\n\r\n" % len(body) + body)
        response = (await self._reader.readuntil(b"\r\n\r\n")).lower()
        if b"transfer-encoding: chunked" in response:
            content = await self._read_chunks()
        else:
            _, _, rest = response.partition(b"content-length: ")
            content = await self._reader.readexactly(int(rest.split(b"\r\n", 1)[0]))
        if not response.startswith(b"http/1.1 2"):
            raise RuntimeError(f"{method} {target}: {response.decode()} {content.decode()}")
        return content

    def close(self) -> None:
        """Disconnect."""
        self._writer.close()

    async def _read_chunks(self) -> bytes:
        content = b""
        while size := int(await self._reader.readuntil(b"\r\n"), 16):
            content += (await self._reader.readexactly(size + 2))[:-2]
        await self._reader.readexactly(2)
        return content


def new_service_body(replicas: int = 0) -> bytes:
    """Return the JSON spec of a service with an unused name."""
    return json.dumps(
        {
            "Name": f"bench-{next(_numbers)}",
            "TaskTemplate": {"ContainerSpec": {"Image": "busybox:latest", "Args": ["sleep", "9"]}},
            "Mode": {"Replicated": {"Replicas": replicas}},
        }
    ).encode()


async def create_rate(
    path: Path, connections: int, seconds: float = _SECONDS
) -> tuple[float, float]:
    """Return creates per second over concurrent connections, and their p99 in ms."""
    clients = [await Client.open(path) for _ in range(connections)]
    end_s = time.perf_counter() + seconds
    times_s: list[float] = []

    async def work(client: Client) -> None:
        while (start_s := time.perf_counter()) < end_s:
            await client.request("POST", "/services/create", new_service_body())
            times_s.append(time.perf_counter() - start_s)

    await asyncio.gather(*map(work, clients))
    for client in clients:
        client.close()
    times_s.sort()
    return len(times_s) / seconds, times_s[len(times_s) * 99 // 100] * 1000


async def median_ms(path: Path, target: str, rounds: int = 30) -> float:
    """Return how long a GET takes."""
    client = await Client.open(path)
    times_s = []
    for _ in range(rounds):
        start_s = time.perf_counter()
        await client.request("GET", target)
        times_s.append(time.perf_counter() - start_s)
    client.close()
    return sorted(times_s)[rounds // 2] * 1000


@contextmanager
def run_managers(number: int) -> Iterator[list[ManagerProcess]]:
    """Yield a cluster of `number` managers."""
    with tempfile.TemporaryDirectory(prefix="skep-bench-") as directory, ExitStack() as stack:
        managers = [ManagerProcess(Path(directory) / f"m{index}") for index in range(number)]
        for manager in managers:
            stack.callback(manager.kill)
        managers[0].init()
        for manager in managers[1:]:
            join(manager, managers[0])
        wait_until(lambda: is_settled(managers[0], number))
        yield managers


async def measure_creates(path: Path, name: str, targets: dict[int, float]) -> list[Measurement]:
    """Measure creates over one connection and over 16."""
    results = []
    for connections in (1, 16):
        rate, p99_ms = await create_rate(path, connections)
        title = f"{name}, {connections} connections: creates"
        results.append(Measurement(title, rate, "/s", at_least=targets.get(connections)))
        limit_ms = 50.0 if connections in targets else None
        results.append(
            Measurement(f"{name}, {connections} connections: p99", p99_ms, "ms", None, limit_ms)
        )
    return results


async def measure_lists(path: Path, name: str) -> list[Measurement]:
    """Measure inspecting one service and listing all."""
    client = await Client.open(path)
    services = json.loads(await client.request("GET", "/services"))
    client.close()
    one_ms = await median_ms(path, f"/services/{services[0]['ID']}")
    all_ms = await median_ms(path, "/services", 10)
    title = f"{name}: list of {len(services)} services, per 300"
    return [
        Measurement(f"{name}: one service", one_ms, "ms"),
        Measurement(title, all_ms * 300 / len(services), "ms", None, 5.0),
    ]


def measure_daemons(*, alone: bool) -> list[Measurement]:
    """Measure creates per second through the sockets of Skep and dockerd."""
    with swarms(alone=alone) as servers:
        results = []
        for connections in (1, 16):
            rates: dict[str, list[float]] = {server.name: [] for server in servers}
            for round_number in range(_ROUNDS + 1):
                for server in servers:
                    rate, _ = asyncio.run(
                        create_rate(Path(server.socket), connections, _ROUND_SECONDS)
                    )
                    if round_number:  # the first round is a warm-up
                        rates[server.name].append(rate)
            medians = {name: statistics.median(samples) for name, samples in rates.items()}
            results += [
                Measurement(
                    f"daemon of {name}, {connections} connections: creates",
                    rate,
                    "/s",
                    at_least=medians.get("dockerd") if name == "skep" else None,
                )
                for name, rate in medians.items()
            ]
        return results


def measure_failover(cluster: list[ManagerProcess]) -> Measurement:
    """Return how long after the leader's death the next write is acknowledged."""
    status = cluster[0].get("/cluster/status")
    address = next(member["Address"] for member in status["Members"] if member["IsLeader"])
    leader = next(manager for manager in cluster if manager.address == address)
    other = next(manager for manager in cluster if manager is not leader)
    leader.kill()
    start_s = time.monotonic()
    wait_until(
        lambda: (
            other.request("POST", "/services/create", json.loads(new_service_body())).status == 201
        )
    )
    limit_s = 1.5 if len(cluster) == 3 else 3.0
    elapsed_s = time.monotonic() - start_s
    return Measurement(
        f"{len(cluster)} managers: leader killed, next write", elapsed_s, "s", None, limit_s
    )


def main() -> int:
    """Run all cases; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.swarm_control", description=__doc__)
    parser.add_argument("--alone", action="store_true", help="measure only Skep")
    options = parser.parse_args()
    if os.geteuid() == 0:
        results = measure_daemons(alone=options.alone)
    else:
        sys.stderr.write("daemons need root: only managers are measured\n")
        results = []
    with run_managers(1) as [manager]:
        results += asyncio.run(measure_creates(manager.socket, "one manager", {}))
        results += asyncio.run(measure_lists(manager.socket, "one manager"))
    with run_managers(3) as three:
        results += asyncio.run(measure_creates(three[0].socket, "3 managers", {16: 1000.0}))
        results += asyncio.run(measure_lists(three[1].socket, "3 managers, read from another"))
        results.append(measure_failover(three))
    with run_managers(5) as five:
        results.append(measure_failover(five))
    for result in results:
        print(result.line())
    return int(any(result.is_missed for result in results))


if __name__ == "__main__":
    sys.exit(main())
