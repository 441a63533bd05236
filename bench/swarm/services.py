"""`make bench-swarm`: benchmark services on Skep against Debian's dockerd.

Each daemon runs a swarm of one host, then a swarm of three, all in network namespaces on this
machine. Rounds alternate between the daemons.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Sequence

from bench.harness.servers import add_runtime_option
from bench.harness.swarms import exit_on_signals, swarms
from bench.swarm.cases import ONE_NODE
from bench.swarm.faults import THREE_NODES
from bench.swarm.measure import HEADER, Case, Result, measure

_CASES = [*ONE_NODE, *THREE_NODES]


def main() -> int:
    """Measure; 1 when a target is missed."""
    names = [case.name for case in _CASES]
    parser = argparse.ArgumentParser(prog="bench.swarm.services", description=__doc__)
    parser.add_argument("--cases", default=",".join(names), help="comma-separated case names")
    parser.add_argument("--rounds", type=int, help="override the number of rounds of every case")
    parser.add_argument("--alone", action="store_true", help="measure only Skep")
    add_runtime_option(parser)
    options = parser.parse_args()
    requested_names = options.cases.split(",")
    if unknown := set(requested_names) - set(names):
        parser.error(f"no such case: {', '.join(sorted(unknown))}; there are {', '.join(names)}")
    if os.geteuid() != 0:
        sys.exit("bench needs root")
    exit_on_signals()
    cases = [case for case in _CASES if case.name in requested_names]
    start_s = time.monotonic()
    print(f"load average at the start: {os.getloadavg()[0]:.1f}\n{HEADER}", flush=True)
    results = [
        result
        for size in (1, 3)
        for result in _run_cases([case for case in cases if case.nodes == size], size, options)
    ]
    missed = [
        f"MISSED {result.metric.name}: {message}"
        for result in results
        for message in result.misses()
    ]
    elapsed_s = time.monotonic() - start_s
    print(f"\n{elapsed_s:.0f} s; load average at the end: {os.getloadavg()[0]:.1f}")
    print("\n".join(missed or ["all targets met"]))
    return int(bool(missed))


def _run_cases(cases: Sequence[Case], size: int, options: argparse.Namespace) -> list[Result]:
    """Run the cases on swarms of this size in turn."""
    if not cases:
        return []
    results: list[Result] = []
    with swarms(size, options.daemon_flags, alone=options.alone) as contenders:
        for case in cases:
            for result in measure(case, contenders, options.rounds):
                print(result.line(), flush=True)
                results.append(result)
    return results


if __name__ == "__main__":
    sys.exit(main())
