"""Measure the time from the start of `skep user revoke` to the end of the user's open streams.

The command goes to the leader. The streams are open at a follower, which reaches the task through a
tunnel, and at the task's worker. The times include the start of `skep` and the exit of `docker`.
"""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from bench.managers.store import Report
from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from tests.integration.cluster.access import SKEP, add_tls_ports, apply_policy, log_in
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm

_ROUNDS = 5
_MAX_DELAY_MS = 2000
_TIMEOUT_S = 10
_POLICY = AccessPolicy(
    Scopes=[AccessScope(Name="shop")], Grants=[Grant(Group="shop", Role="deployer", Scope="shop")]
)

Streams = Mapping[str, tuple[Host, Sequence[str]]]
"""The host and the command of each stream, by its title. Each command prints a line at once."""


def main() -> int:
    """Print the worst time of each stream; return 1 if a target is missed."""
    report = Report()
    with hosts_on_a_lan(3) as hosts:
        leader, follower, worker = hosts
        add_tls_ports(hosts)
        create_swarm(hosts, managers=2, heartbeat="5s")
        load_busybox([worker])
        apply_policy(leader, _POLICY)
        streams = _list_streams(follower, worker, _start_task(leader))
        rounds = [_measure_round(leader, f"user{number}", streams) for number in range(_ROUNDS)]
    for title in streams:
        worst_ms = 1000 * max(delays_s[title] for delays_s in rounds)
        report.add(title, worst_ms, "ms", _MAX_DELAY_MS, least=False)
    return 1 if report.missed else 0


def _start_task(manager: Host) -> str:
    """Start a task of the stack `shop` on the worker, and return its container's id."""
    create_service(
        manager, "shop_web", "--no-resolve-image", "--label=com.docker.stack.namespace=shop",
        "--constraint=node.role==worker", "busybox", "sh", "-c", "echo up; exec sleep 1d",
    )  # fmt: skip
    [task] = wait_for_tasks(manager, "shop_web", 1)
    return str(task["Status"]["ContainerStatus"]["ContainerID"])


def _list_streams(follower: Host, worker: Host, container: str) -> Streams:
    execute = ("docker", "exec", container, "sh", "-c", "echo in; exec sleep 1d")
    logs = ("docker", "logs", "--follow", container)
    return {
        "exec, at a manager": (follower, execute),
        "exec, at a worker": (worker, execute),
        "logs, at a manager": (follower, logs),
        "logs, at a worker": (worker, logs),
        "service logs, at a manager": (follower, ("docker", "service", "logs", "-f", "shop_web")),
        "events, at a manager": (follower, (*SKEP, "events", "--since", "1h")),
        "events, at a worker": (worker, ("docker", "events", "--since", "1h")),
    }


def _measure_round(leader: Host, name: str, streams: Streams) -> dict[str, float]:
    """Open the streams as a new user, revoke that user, and return the seconds until each ends."""
    user = log_in(leader, name, "shop")
    with ExitStack() as stack:
        processes = []
        for title, (host, command) in streams.items():
            process = stack.enter_context(user.start(*command, host=host))
            stack.callback(process.kill)
            assert process.stdout is not None
            assert process.stdout.readline(), f"{title}: the stream did not open"
            processes.append(process)
        assert all(process.poll() is None for process in processes), "a stream ended too early"
        with ThreadPoolExecutor(len(processes)) as threads:
            ends_s = threads.map(_wait_for_exit, processes)
            start_s = time.perf_counter()
            subprocess.run(
                [*SKEP, "-H", leader.url, "user", "revoke", name], check=True, capture_output=True
            )
            return {title: end_s - start_s for title, end_s in zip(streams, ends_s, strict=True)}


def _wait_for_exit(process: subprocess.Popen[str]) -> float:
    process.communicate(timeout=_TIMEOUT_S)
    return time.perf_counter()


if __name__ == "__main__":
    sys.exit(main())
