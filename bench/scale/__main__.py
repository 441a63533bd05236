"""`make bench-scale`: measure real managers with simulated agents, at one size or at several.

Prints each result with its target, and exits with 1 if a target is missed.
"""

from __future__ import annotations

import argparse
import sys

from bench.managers.store import Report
from bench.scale.fleet import Fleet
from bench.scale.managers import run_cluster
from bench.scale.phases import Run
from tests.integration.cluster.releases import cache_release, find_python

# Agents and tasks.
CURVE = ((500, 25_000), (2_000, 100_000), (5_000, 250_000), (10_000, 1_000_000))
_MIN_TIMEOUT_S = 120.0
_TIMEOUT_PER_TASK_S = 0.003


def measure(
    report: Report, options: argparse.Namespace, agents: int, tasks: int, release: str = ""
) -> None:
    """Run all phases on a new cluster, whose managers are of a release or of this checkout."""
    managers_text = f"{options.managers} of {release or 'this checkout'}"
    print(f"\n{agents:,} agents, {tasks:,} tasks; managers: {managers_text}", flush=True)
    timeout_s = _MIN_TIMEOUT_S + tasks * _TIMEOUT_PER_TASK_S
    # Both sides get the release's Python, so that only Skep's code differs.
    python = find_python(cache_release(options.beside) if options.beside else None)
    with (
        run_cluster(
            options.managers, cache_release(release) if release else None, python
        ) as managers,
        Fleet(managers[0], agents, uses_grpcio=options.grpcio) as fleet,
    ):
        run = Run(report, managers, fleet, timeout_s, options.request_period)
        run.connect_agents()
        run.start_tasks(options.services, tasks // options.services)
        if options.managers > 2 and not options.no_failover:
            run.kill_leader()


def main() -> int:
    """Measure; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.scale", description=__doc__)
    parser.add_argument("--agents", type=int, help="measure only this size")
    parser.add_argument("--tasks", type=int, help="with --agents; default: 50 for each agent")
    parser.add_argument("--services", type=int, default=50)
    parser.add_argument("--managers", type=int, default=3)
    parser.add_argument("--no-failover", action="store_true", help="do not kill the leader")
    parser.add_argument("--grpcio", action="store_true", help="give the agents the real client")
    parser.add_argument(
        "--beside",
        choices=["0.4.0"],
        help="measure this release's managers too; both run on the distribution's Python",
    )
    parser.add_argument(
        "--request-period",
        type=float,
        default=0.1,
        help="seconds between the client's reads, and between its writes",
    )
    options = parser.parse_args()
    if options.tasks and not options.agents:
        parser.error("--tasks needs --agents")
    if options.request_period <= 0:
        parser.error("--request-period must be positive")
    sizes = [(options.agents, options.tasks or 50 * options.agents)] if options.agents else CURVE
    report = Report()
    for agents, tasks in sizes:
        if options.beside:
            measure(Report(), options, agents, tasks, options.beside)
        measure(report, options, agents, tasks)
    return int(report.missed > 0)


if __name__ == "__main__":
    sys.exit(main())
