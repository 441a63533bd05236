"""`make bench-peers`: measure Skep beside Debian's dockerd in swarm mode, and beside Nomad.

Each product runs on up to three hosts in network namespaces that have no route out of their LAN.
Rounds alternate between the products. Prints each figure's median and range, and Skep's median
divided by each peer's. docs/benchmarks.md explains the method.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from functools import partial

from bench.harness.packaged import create_host_class, create_package_environment
from bench.harness.servers import Reference
from bench.harness.swarms import exit_on_signals
from bench.peers.cases import CASES
from bench.peers.nomad import NOMAD, create_nomad
from bench.peers.orchestrator import Product
from bench.peers.swarm import create_swarm
from bench.swarm.measure import Result, measure
from tests.integration.cluster.docker_host import DockerHost
from tests.integration.cluster.host import Host

# Nomad's new leader waits five minutes for each client (`failover_heartbeat_ttl`), which is longer
# than a round may take.
_LEFT_OUT = {("lost-leader", "nomad")}


def main() -> None:
    """Run the cases, and print a row for each figure."""
    exit_on_signals()
    with create_package_environment() as python:
        _compare(_find_products(create_host_class(python)))


def _compare(all_products: list[Product]) -> None:
    installed = {product.name: product for product in all_products}
    cases = {case.name: case for case in CASES}
    parser = argparse.ArgumentParser(prog="bench.peers", description=__doc__)
    parser.add_argument("--products", nargs="+", choices=installed, default=list(installed))
    parser.add_argument("--cases", nargs="+", choices=cases, default=list(cases))
    parser.add_argument("--rounds", type=int, help="override the number of rounds of every case")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("bench needs root")
    products = [installed[name] for name in options.products]
    start_s = time.monotonic()
    print(f"load average at the start: {os.getloadavg()[0]:.1f}")
    print(f"{'case':32}{'unit':6}", *(f"{name:30}" for name in options.products), flush=True)
    for name in options.cases:
        contenders = [p for p in products if (name, p.name) not in _LEFT_OUT]
        for result in measure(cases[name], contenders, options.rounds):
            print(_format_row(result), flush=True)
    print(f"{time.monotonic() - start_s:.0f} s; load average at the end: {os.getloadavg()[0]:.1f}")


def _find_products(skep_host: type[Host]) -> list[Product]:
    """Return Skep and the peers that are installed."""
    products = [Product("skep", partial(create_swarm, "skep", skep_host))]
    if Reference.is_installed():
        products.append(Product("dockerd", partial(create_swarm, "dockerd", DockerHost)))
        if NOMAD.exists():
            products.append(Product("nomad", create_nomad))
    return products


def _format_row(result: Result) -> str:
    cells = []
    for name, median in result.medians.items():
        low, high = result.ranges[name]
        cell = f"{median:.3g} ({low:.3g}-{high:.3g})"
        if name != "skep" and "skep" in result.medians and median:
            cell += f" ratio {result.medians['skep'] / median:.2f}"
        cells.append(f"{cell:30}")
    return " ".join([f"{result.metric.name:32}{result.metric.unit:6}", *cells])


if __name__ == "__main__":
    main()
