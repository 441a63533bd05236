"""`make bench-networks`: Skep's overlay networks, on hosts in namespaces.

Wherever possible, results are counts, or ratios of measurements taken side by side.
"""

from __future__ import annotations

import argparse
import os
import signal
import sys
from collections.abc import Callable
from functools import partial

from bench.harness.network_cluster import BenchCluster, bench_cluster
from bench.managers.store import Report
from bench.networks.changes import measure_changes
from bench.networks.dns import measure_dns
from bench.networks.flush import measure_flush
from bench.networks.reach import measure_reachability
from bench.networks.speed import measure_speed
from bench.networks.steady import measure_availability

CASES = ("changes", "steady", "speed", "names", "reach", "flush")


def main() -> int:
    """Measure; 1 when a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.networks.overlays", description=__doc__)
    parser.add_argument("--only", default="", help=f"one of {', '.join(CASES)}")
    parser.add_argument("--rate", type=float, default=500.0, help="requests/s of steady clients")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("bench needs root")
    # Exit through the context managers, so that the hosts are removed.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    report = Report()
    if options.only in "changes":
        measure_changes(report)
    cases: dict[str, Callable[[BenchCluster, Report], None]] = {
        "steady": partial(measure_availability, rate=options.rate),
        "speed": measure_speed,
        "names": measure_dns,
        "reach": measure_reachability,
        "flush": measure_flush,
    }
    selected_cases = [case for name, case in cases.items() if options.only in name]
    if selected_cases:
        with bench_cluster(3) as cluster:
            for case in selected_cases:
                case(cluster, report)
    return int(report.missed > 0)


if __name__ == "__main__":
    sys.exit(main())
