"""`python -m bench.overhead COMMIT`: the cost of HEAD's new features while they are off.

Runs both commits in alternating order, and exits with 1 if a figure has grown by more than 3 %.
"""

from __future__ import annotations

import argparse
import compileall
import statistics
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from bench.cases import seconds
from bench.footprint import AFTER_RUN, AFTER_SERVICE, IDLE, START, measure_memory_mb
from bench.swarm_measure import Metric
from skep.process.version import installed_version
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.releases import UpgradableHost, unpack_release
from tests.integration.cluster.swarm import init_swarm
from tests.integration.node.images import busybox_archive

RESTART = Metric("later start, until /_ping", "s")
RUN = Metric("docker run --rm", "s")

_MAX_RATIO = 1.03
_RUNS_PER_ROUND = 15
_RESTARTS_PER_ROUND = 3


def run_round(program: Path) -> Iterator[tuple[Metric, float]]:
    """Take a new host, whose daemon runs from `program`, through all cases."""
    with hosts_on_a_lan(1, UpgradableHost) as (host,):
        assert isinstance(host, UpgradableHost)
        host.program = program
        yield START, seconds(host.start)
        yield IDLE, measure_memory_mb(host)
        for _ in range(_RESTARTS_PER_ROUND):
            host.stop()
            yield RESTART, seconds(host.start)
        host.docker("load", stdin=busybox_archive())
        for _ in range(_RUNS_PER_ROUND):
            yield RUN, seconds(lambda: host.docker("run", "--rm", "busybox", "true"))
        yield AFTER_RUN, measure_memory_mb(host)
        init_swarm(host, "--advertise-addr", host.address)
        flags = ("--publish=80", "--no-resolve-image", "--update-monitor=1ms")
        host.docker("service", "create", *flags, "busybox", "httpd", "-f")
        yield AFTER_SERVICE, measure_memory_mb(host)


def _average_middle_half(values: list[float]) -> float:
    """Return the interquartile mean. A median would move in the steps of the polling interval."""
    quarter = len(values) // 4
    return statistics.mean(sorted(values)[quarter : len(values) - quarter])


def main() -> int:
    """Run the rounds; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.overhead", description=__doc__)
    parser.add_argument("commit", help="the commit to compare HEAD with")
    parser.add_argument("--rounds", type=int, default=8)
    options = parser.parse_args()
    samples: dict[Metric, dict[Path, list[float]]] = defaultdict(lambda: defaultdict(list))
    with tempfile.TemporaryDirectory() as first, tempfile.TemporaryDirectory() as second:
        programs = [Path(first), Path(second)]
        for commit, program in zip((options.commit, "HEAD"), programs, strict=True):
            compileall.compile_dir(unpack_release(commit, installed_version(), program), quiet=2)
        for number in range(options.rounds):
            for program in reversed(programs) if number % 2 else programs:
                for metric, value in run_round(program):
                    samples[metric][program].append(value)
    print(f"{'case':34}{'unit':6}{options.commit[:8]:>9}{'HEAD':>9}{'ratio':>8}")
    ratios = []
    for metric, by_program in samples.items():
        before, after = (_average_middle_half(by_program[program]) for program in programs)
        ratios.append(after / before)
        print(f"{metric.name:34}{metric.unit:6}{before:9.3f}{after:9.3f}{ratios[-1]:8.3f}")
    return int(max(ratios) > _MAX_RATIO)


if __name__ == "__main__":
    sys.exit(main())
