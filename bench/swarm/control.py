"""`python -m bench.swarm.control`: benchmark the managers' HTTP API, from request to fsync.

`one` and `three` compare swarms of that many managers with dockerd's, through the daemons' sockets
and in alternating rounds. `processes` measures Skep's managers without daemons. Each write is
synced to disk before its response. Prints each result with its target, and exits with 1 if a target
is missed.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass

from bench.harness.api import Connection
from bench.harness.load import Client, repeat_get, run_load
from bench.harness.swarms import Swarm, swarms
from bench.scale.managers import run_cluster
from bench.swarm.clients import (
    build_service_spec,
    create_secrets,
    create_services,
    inspect_service,
    update_service,
)
from tests.integration.managers.process import ManagerProcess
from tests.support.waiting import wait_until

_SECONDS = 3.0
_ROUNDS = 3
_ROUND_S = 1.0
_WARM_UP_S = 0.2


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
        return f"{self.name:<70} {self.value:>10.2f} {self.unit:<4} {target:<16} {mark}".rstrip()


@dataclass(frozen=True)
class RateCase:
    """A rate to compare with dockerd's.

    create_client:  takes the daemon's socket.
    target:         the lowest ratio Skep / dockerd.
    host:           0 for the leader, 1 for a follower.
    """

    name: str
    create_client: Callable[[str], Client]
    connections: int
    target: float
    host: int = 0

    def run(self, swarm: Swarm, seconds: float) -> tuple[float, float]:
        """Return the operations per second, and the swarm's CPU time for each in µs."""
        path = str(swarm.hosts[self.host].socket)
        clients = [self.create_client(path) for _ in range(self.connections)]
        before_s = swarm.cpu_s()
        result = run_load(path, clients, seconds)
        return result.rate, (swarm.cpu_s() - before_s) / len(result.durations_s) * 1e6


_ONE_MANAGER = [
    RateCase("_ping", lambda _: repeat_get("/_ping"), 16, 1.0),
    RateCase("empty container list", lambda _: repeat_get("/containers/json"), 16, 1.0),
    RateCase("info", lambda _: repeat_get("/info"), 16, 1.0),
    RateCase("update service", update_service, 1, 1.2),
    RateCase("update service", update_service, 16, 1.5),
    RateCase("create secret", lambda _: create_secrets(), 1, 1.2),
    RateCase("create service", lambda _: create_services(), 1, 1.2),
    RateCase("create service", lambda _: create_services(), 16, 1.5),
]
_THREE_MANAGERS = [
    RateCase(f"{name} at {place}", create_client, connections, target, host)
    for name, create_client, connections, target in [
        ("inspect service", inspect_service, 1, 1.0),
        ("create service", lambda _: create_services(), 1, 1.2),
        ("create service", lambda _: create_services(), 16, 4.0),
    ]
    for host, place in enumerate(["the leader", "a follower"])
]


def measure_creates(path: str, name: str, min_rate: float | None = None) -> list[Measurement]:
    """Measure creates over 16 connections."""
    result = run_load(path, [create_services() for _ in range(16)], _SECONDS)
    title = f"{name}, 16 connections"
    return [
        Measurement(f"{title}: creates", result.rate, "/s", at_least=min_rate),
        Measurement(f"{title}: p99", result.percentile_ms(99), "ms", at_most=50.0),
    ]


def measure_list(path: str, name: str) -> Measurement:
    """Measure listing all services."""
    with closing(Connection(path)) as api:
        count = len(api.call("GET", "/services"))
    median_ms = run_load(path, [repeat_get("/services")], _ROUND_S).percentile_ms(50)
    title = f"{name}: list of {count} services, per 300"
    return Measurement(title, median_ms * 300 / count, "ms", at_most=5.0)


def compare(case: RateCase, contenders: Sequence[Swarm], rounds: int) -> Iterator[Measurement]:
    """Yield each swarm's median rate and CPU time, and the ratio of rates if there is a dockerd."""
    for swarm in contenders:
        case.run(swarm, _WARM_UP_S)
    samples = [[case.run(swarm, _ROUND_S) for swarm in contenders] for _ in range(rounds)]
    title = f"{case.name}, {case.connections} at a time"
    rates = []
    for swarm, results in zip(contenders, zip(*samples, strict=True), strict=True):
        rate, cpu_us = map(statistics.median, zip(*results, strict=True))
        rates.append(rate)
        yield Measurement(f"{title}: {swarm.name} ({cpu_us:.0f} µs CPU)", rate, "/s")
    if len(rates) == 2:
        yield Measurement(f"{title}: ratio", rates[0] / rates[1], "", at_least=case.target)


def measure_daemons(
    managers: int, cases: Sequence[RateCase], options: argparse.Namespace
) -> Iterator[Measurement]:
    """Compare rates through the sockets of Skep and dockerd."""
    with swarms(managers, alone=options.alone, managers=managers) as contenders:
        for case in cases:
            yield from compare(case, contenders, options.rounds)


def measure_processes() -> Iterator[Measurement]:
    """Measure managers that run without daemons."""
    with run_cluster(1) as [manager]:
        yield from measure_creates(str(manager.socket), "one manager")
        yield measure_list(str(manager.socket), "one manager")
    with run_cluster(3) as three:
        yield from measure_creates(str(three[0].socket), "3 managers", 1000.0)
        yield measure_list(str(three[1].socket), "3 managers, read from another")
        yield measure_failover(three)
    with run_cluster(5) as five:
        yield measure_failover(five)


def measure_failover(cluster: list[ManagerProcess]) -> Measurement:
    """Return how long after the leader's death the next write is acknowledged."""
    status = cluster[0].get("/cluster/status")
    address = next(member["Address"] for member in status["Members"] if member["IsLeader"])
    leader = next(manager for manager in cluster if manager.address == address)
    other = next(manager for manager in cluster if manager is not leader)
    leader.kill()
    start_s = time.monotonic()
    wait_until(
        lambda: other.request("POST", "/services/create", build_service_spec()).status == 201
    )
    limit_s = 1.5 if len(cluster) == 3 else 3.0
    elapsed_s = time.monotonic() - start_s
    return Measurement(
        f"{len(cluster)} managers: leader killed, next write", elapsed_s, "s", None, limit_s
    )


def main() -> int:
    """Run all cases; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.swarm.control", description=__doc__)
    parser.add_argument("--alone", action="store_true", help="measure only Skep")
    parser.add_argument("--only", choices=("one", "three", "processes"), help="run one part")
    parser.add_argument("--rounds", type=int, default=_ROUNDS, help="rounds of a second each")
    options = parser.parse_args()
    parts = {"processes": measure_processes()}
    if os.geteuid() == 0:
        parts["one"] = measure_daemons(1, _ONE_MANAGER, options)
        parts["three"] = measure_daemons(3, _THREE_MANAGERS, options)
    else:
        sys.stderr.write("daemons need root: only managers are measured\n")
    is_missed = False
    for name, results in parts.items():
        for result in results if options.only in (None, name) else ():
            print(result.line(), flush=True)
            is_missed |= result.is_missed
    return int(is_missed)


if __name__ == "__main__":
    sys.exit(main())
