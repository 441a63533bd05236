"""`python -m bench.node.footprint`: memory and start times of a node, beside dockerd's.

Each round starts fresh daemons, creates a swarm, joins a second manager, and runs a container and a
service. Prints the medians with their targets, and exits with 1 if a target is missed.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Iterator

from bench.containers.cases import seconds
from bench.harness.memory import read_memory_mb
from bench.harness.servers import Reference
from bench.swarm.measure import HEADER, Metric, Result
from tests.integration.cluster.docker_host import DockerHost
from tests.integration.cluster.host import Host, descendants
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.swarm import init_swarm, join_token
from tests.integration.node.images import busybox_archive

START = Metric("first start, until /_ping", "s", max_value=0.5)
IDLE = Metric("memory, idle", "MB", max_ratio=0.5)
AFTER_RUN = Metric("memory after a load and a run", "MB")
INIT = Metric("swarm init", "s", max_value=1.0)
EMPTY_SWARM = Metric("memory, empty swarm", "MB", max_ratio=1.0)
JOIN = Metric("a manager's join", "s", max_value=1.0)
AFTER_SERVICE = Metric("memory after a service", "MB")

# Both daemons finish some work in the background after a request.
_SETTLE_S = 1.0


def measure_memory_mb(host: Host) -> float:
    """Return the memory of the daemon and its children."""
    time.sleep(_SETTLE_S)
    assert host.process is not None
    return read_memory_mb(descendants([host.process.pid]))


def run_round(kind: type[Host]) -> Iterator[tuple[Metric, float]]:
    """Take two new hosts through all cases."""
    archive = busybox_archive()
    with hosts_on_a_lan(2, kind) as (first, second):
        yield START, seconds(first.start)
        yield IDLE, measure_memory_mb(first)
        second.start()
        second.docker("load", stdin=archive)
        second.docker("run", "--rm", "busybox", "true")
        yield AFTER_RUN, measure_memory_mb(second)

        yield INIT, seconds(lambda: init_swarm(first, "--advertise-addr", first.address))
        yield EMPTY_SWARM, measure_memory_mb(first)
        join = ("swarm", "join", "--token", join_token(first, "manager"), f"{first.address}:2377")
        yield JOIN, seconds(lambda: second.docker(*join))

        first.docker("load", stdin=archive)
        flags = ("--name=web", "--mode=global", "--publish=80", "--no-resolve-image")
        first.docker("service", "create", "--update-monitor=1ms", *flags, "busybox", "httpd", "-f")
        yield AFTER_SERVICE, measure_memory_mb(first)


def main() -> int:
    """Run the rounds; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.node.footprint", description=__doc__)
    parser.add_argument("--alone", action="store_true", help="measure only Skep")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    kinds: dict[str, type[Host]] = {"skep": Host}
    if not options.alone and Reference.is_installed():
        kinds["dockerd"] = DockerHost
    samples: dict[Metric, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for _ in range(options.rounds):
        for name, kind in kinds.items():
            for metric, value in run_round(kind):
                samples[metric][name].append(value)
    load = os.getloadavg()[0]
    results = [
        Result(metric, {name: statistics.median(values) for name, values in by_name.items()}, load)
        for metric, by_name in samples.items()
    ]
    print(HEADER, *(result.line() for result in results), sep="\n")
    return int(any(result.misses() for result in results))


if __name__ == "__main__":
    sys.exit(main())
