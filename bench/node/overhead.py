"""Compare HEAD's memory, start times and rates with a commit's.

Run it with `python -m bench.node.overhead COMMIT`.

Runs both commits in alternating order, and exits with 1 if a figure is over its budget.
"""

from __future__ import annotations

import argparse
import compileall
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Literal, NamedTuple

from bench.containers.cases import seconds
from bench.harness.load import run_load
from bench.scale.fleet import Fleet
from bench.scale.managers import build_spec, read_memory_bytes
from bench.swarm.clients import create_services, update_service
from skep.process.version import installed_version
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.releases import UpgradableHost, unpack_release
from tests.integration.cluster.swarm import init_swarm
from tests.integration.managers.process import ManagerProcess
from tests.integration.node.images import busybox_archive

_RUNS_PER_ROUND = 15
_RESTARTS_PER_ROUND = 3
_SETTLE_S = 1.0
_WARM_UP_S = 0.2
_LOAD_S = 1.0
_AGENTS = 50
_SERVICES = 10
_REPLICAS = 500
_TIMEOUT_S = 120.0


class Figure(NamedTuple):
    """A measured quantity. Its unit decides its budget."""

    name: str
    unit: Literal["MB", "s", "ms", "/s"]

    def compute_cost(self, before: float, after: float) -> tuple[float, float, str]:
        """Return the cost of a change, its budget, and the unit of both."""
        match self.unit:
            case "MB":
                return after - before, 25.0, "MB"
            case "s":
                return after - before, 0.5, "s"
            case "ms":
                return 100 * (after / before - 1), 5.0, "%"
            case "/s":
                return 100 * (1 - after / before), 15.0, "%"


Samples = Iterator[tuple[Figure, float]]


def measure_node(program: Path) -> Samples:
    """Take a new host, whose daemon runs from `program`, through all cases."""
    with hosts_on_a_lan(1, UpgradableHost) as (host,):
        assert isinstance(host, UpgradableHost)
        host.program = program
        yield Figure("daemon's first start", "s"), seconds(host.start)
        yield from _measure_memory(host, "idle")
        for _ in range(_RESTARTS_PER_ROUND):
            host.stop()
            yield Figure("daemon's later start", "s"), seconds(host.start)
        host.docker("load", stdin=busybox_archive())
        yield from _time_command(host, "run --rm", "busybox", "true")
        yield from _time_command(host, "ps")
        yield from _measure_memory(host, "after a run")
        init_s = seconds(lambda: init_swarm(host, "--advertise-addr", host.address))
        yield Figure("swarm init", "s"), init_s
        flags = ("--name=web", "--publish=80", "--no-resolve-image", "--update-monitor=1ms")
        host.docker("service", "create", *flags, "busybox", "httpd", "-f")
        yield from _measure_memory(host, "after a service")
        yield from _time_command(host, "service ls")
        yield from _time_command(host, "service update", "--detach", "--label-add=a=b", "web")
        yield from _measure_writes(str(host.socket))


def measure_manager(program: Path) -> Samples:
    """Start a manager without a daemon, and let it place tasks on simulated agents."""
    with tempfile.TemporaryDirectory(prefix="skep-bench-") as directory:
        manager = ManagerProcess(Path(directory), release=program)
        try:
            yield Figure("manager's first start", "s"), seconds(manager.init)
            with Fleet(manager, _AGENTS) as fleet:
                fleet.wait_for_sessions(_TIMEOUT_S)
                tasks, started_s = _SERVICES * _REPLICAS, time.perf_counter()
                for number in range(_SERVICES):
                    spec = build_spec(f"web{number}", _REPLICAS)
                    response = manager.request("POST", "/services/create", spec)
                    assert response.status == 201, response.body
                fleet.wait_until(lambda counts: counts.tasks_started >= tasks, _TIMEOUT_S)
                yield Figure("tasks placed", "/s"), tasks / (time.perf_counter() - started_s)
        finally:
            manager.kill()


def _measure_memory(host: UpgradableHost, moment: str) -> Samples:
    time.sleep(_SETTLE_S)
    for name, pid in zip(("daemon", "manager"), host.daemon_pids(), strict=False):
        yield Figure(f"{name}'s memory, {moment}", "MB"), read_memory_bytes(pid) / 2**20


def _time_command(host: UpgradableHost, command: str, *arguments: str) -> Samples:
    for _ in range(_RUNS_PER_ROUND):
        elapsed_s = seconds(lambda: host.docker(*command.split(), *arguments))
        yield Figure(f"docker {command}", "ms"), elapsed_s * 1000


def _measure_writes(socket: str) -> Samples:
    for name, clients in (
        ("service updates, 1 client", lambda: [update_service(socket)]),
        ("service creates, 1 client", lambda: [create_services()]),
        ("service creates, 16 clients", lambda: [create_services() for _ in range(16)]),
    ):
        run_load(socket, clients(), _WARM_UP_S)
        yield Figure(name, "/s"), run_load(socket, clients(), _LOAD_S).rate


def _average_middle_half(values: list[float]) -> float:
    """Return the interquartile mean. A median would move in the steps of the polling interval."""
    quarter = len(values) // 4
    return statistics.mean(sorted(values)[quarter : len(values) - quarter])


def main() -> int:
    """Run the rounds; return 1 if a figure is over its budget."""
    parser = argparse.ArgumentParser(prog="bench.node.overhead", description=__doc__)
    parser.add_argument("commit", help="the commit to compare HEAD with")
    parser.add_argument("--rounds", type=int, default=8)
    options = parser.parse_args()
    samples: dict[Figure, dict[Path, list[float]]] = defaultdict(lambda: defaultdict(list))
    with tempfile.TemporaryDirectory() as first, tempfile.TemporaryDirectory() as second:
        programs = [Path(first), Path(second)]
        for commit, program in zip((options.commit, "HEAD"), programs, strict=True):
            compileall.compile_dir(unpack_release(commit, installed_version(), program), quiet=2)
        for number in range(options.rounds):
            for program in reversed(programs) if number % 2 else programs:
                for figure, value in (*measure_node(program), *measure_manager(program)):
                    samples[figure][program].append(value)
    print(f"{'case':36}{'unit':5}{options.commit[:8]:>10}{'HEAD':>10}{'cost':>9}{'budget':>8}")
    is_over = False
    for figure, by_program in samples.items():
        before, after = (_average_middle_half(by_program[program]) for program in programs)
        cost, budget, unit = figure.compute_cost(before, after)
        is_over |= cost > budget
        row = f"{figure.name:36}{figure.unit:5}{before:10.2f}{after:10.2f}{cost:9.2f}{budget:8g}"
        print(f"{row} {unit:3}{'OVER' if cost > budget else ''}".rstrip())
    return int(is_over)


if __name__ == "__main__":
    sys.exit(main())
