"""Count the requests that fail while a node with single-replica services is drained.

    python -m bench.deploys.drain [--alone]

Both swarms get the same services and `docker node update --availability drain`. dockerd has no HTTP
gateway, so it serves the second service through its routing mesh too. That mesh needs IPVS: without
the kernel module `ip_vs`, only Skep is measured.
"""

from __future__ import annotations

import argparse
import sys
import time
from contextlib import ExitStack
from http.client import HTTPException
from pathlib import Path

from bench.harness.swarms import Swarm, swarms
from bench.swarm.measure import HEADER, Case, Metric, measure
from tests.integration.cluster.gateway import get, host_netns, load_web
from tests.integration.cluster.services import remove_services, running_tasks
from tests.integration.cluster.steady_client import steady_load
from tests.support.waiting import wait_until

_RATE = 200
_LIMIT_S = 60.0
_IPVS = Path("/proc/net/ip_vs")
_SERVICES = {"mesh": 8080, "gateway": 8081}


def drain_node(swarm: Swarm) -> tuple[float, ...]:
    """Return the failed requests of each service, and the time until the tasks have moved."""
    manager, entry, drained = swarm.hosts
    netns = host_netns(manager)

    def set_availability(availability: str, *hostnames: str) -> None:
        for hostname in hostnames:
            manager.docker("node", "update", "--availability", availability, hostname)

    def is_serving() -> bool:
        try:
            statuses = {get(netns, entry.address, port).status for port in _SERVICES.values()}
        except (OSError, HTTPException):
            return False
        return statuses == {200} and all(running_tasks(manager, name) for name in _SERVICES)

    set_availability("pause", manager.hostname, entry.hostname)
    for name, port in _SERVICES.items():
        flags = ["--label=skep.http.port=80"] if name == "gateway" else []
        manager.docker("service", "create", "-d", "--name", name, f"-p{port}:80", *flags, "web:1")
    wait_until(is_serving, "the services", _LIMIT_S)
    set_availability("active", manager.hostname, entry.hostname)
    with ExitStack() as stack:
        loads = [
            stack.enter_context(steady_load(netns, entry.address, port, _RATE))
            for port in _SERVICES.values()
        ]
        start = time.perf_counter()
        set_availability("drain", drained.hostname)
        wait_until(lambda: not drained.get("/containers/json"), "an empty node", _LIMIT_S)
        wait_until(is_serving, "the moved services", _LIMIT_S)
        elapsed_s = time.perf_counter() - start
    set_availability("active", drained.hostname)
    remove_services(swarm.hosts)
    return (*(float(len(load.lost)) for load in loads), elapsed_s)


_METRICS = (
    Metric("failed requests, routing mesh", "count", max_value=0),
    Metric("failed requests, HTTP gateway", "count", max_value=0),
    Metric("node empty, services answer", "s"),
)


def main() -> int:
    """Print the results; return 1 if a request failed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--alone", action="store_true", help="do not compare with dockerd")
    is_alone = parser.parse_args().alone or not _IPVS.exists()
    with swarms(3, alone=is_alone) as contenders:
        for swarm in contenders:
            load_web(swarm.hosts, {"1": {}})
        results = measure(Case("drain", _METRICS, drain_node, 1, nodes=3), contenders)
    print(HEADER, *(result.line() for result in results), sep="\n")
    return int(any(result.misses() for result in results))


if __name__ == "__main__":
    sys.exit(main())
