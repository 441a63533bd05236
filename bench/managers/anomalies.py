"""Measure the leader's judge of traffic on simulated services.

Run it with `python -m bench.managers.anomalies`.

Counts the false findings in weeks of noisy traffic, the time until a real fault is found, and the
loop's CPU time. Prints each result with its target, and exits with 1 if a target is missed.
"""

from __future__ import annotations

import argparse
import asyncio
import statistics
import sys
import time
from random import Random

from bench.managers.store import Report
from bench.managers.traffic_simulation import WEEK_S, Profile, draw_latencies, iter_findings
from manager.monitoring.anomalies.loop import AnomalyLoop
from manager.reporting.traffic_store import TrafficStore
from manager.reporting.traffic_verdicts import TrafficVerdicts
from manager.state.objects.service import Service
from skep.api.types.monitoring.traffic import TrafficReport
from skep.api.types.networking.gateway import RequestCount
from skep.api.types.services import ServiceSpec
from tests.fakes.clock import FakeClock
from tests.fakes.small_cluster import small_cluster

_NOISY = {
    "20 requests/s": Profile(),
    "20 requests/s, 3 gateways": Profile(gateways=3),
    "20 requests/s, long clumps": Profile(clump_s=5),
    "0.1 requests/s": Profile(0.1),
    "300 requests/s": Profile(300),
}
_FAULTS = 200
_SERVICES = 1000
_ROUNDS = 60


def _measure_false_findings(report: Report, weeks: int) -> None:
    for name, profile in _NOISY.items():
        counts = [len([*iter_findings(profile, seed, WEEK_S)]) for seed in range(weeks)]
        report.add(f"false findings, {name}", statistics.mean(counts), "a week", 1, least=False)
        report.add_info("  in the worst week", max(counts), "")


def _list_delays_s(profile: Profile, past_s: int, count: int) -> list[float]:
    delays_s = []
    for seed in range(count):
        fault_s = past_s + seed % 10 / 2
        findings = iter_findings(profile, seed, past_s + 600, fault_s)
        delays_s.append(next((time_s - fault_s for time_s, _ in findings if time_s > fault_s), 600))
    return sorted(delays_s)


def _measure_detection(report: Report) -> None:
    for gateways in (1, 3):
        delays_s = _list_delays_s(Profile(20, gateways, error_rate=0, is_steady=True), 120, _FAULTS)
        report.add(f"a fifth fail, {gateways} gateways: worst", delays_s[-1], "s", 14, least=False)
        report.add_info("  median", statistics.median(delays_s), "s")
    delays_s = _list_delays_s(Profile(), 3600, _FAULTS // 10)
    report.add_info("a fifth fail, noisy service: median", statistics.median(delays_s), "s")


async def _measure_cpu(report: Report) -> None:
    """Give every service new requests in every round, as the nodes of a large cluster do."""
    clock, random, ids = FakeClock(), Random(0), [f"s{number}" for number in range(_SERVICES)]
    services = [Service(id=id_, spec=ServiceSpec(Name=id_)) for id_ in ids]
    async with small_cluster() as cluster:
        await cluster.store.update(lambda tx: [*map(tx.services.create, services)])
        traffic, cpu_s = TrafficStore(clock.now_s()), 0.0
        loop = AnomalyLoop(cluster.store, clock, traffic, TrafficVerdicts())
        for sequence in range(_ROUNDS):
            counts = {
                id_: RequestCount(50, int(random.random() < 0.05), draw_latencies(random, 50, 20))
                for id_ in ids
            }
            batch = TrafficReport(services=counts, window_s=1, sequence=sequence)
            traffic.record(cluster.store.view(), "node", batch, clock.now_s())
            clock.advance(1)
            started_s = time.process_time()
            await loop.judge_services()
            cpu_s += time.process_time() - started_s
    report.add(f"CPU, {_SERVICES} busy services", 100 * cpu_s / _ROUNDS, "%", 3, least=False)


def main() -> int:
    """Run the measurements, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--weeks", type=int, default=10, help="simulated weeks for each service")
    weeks, report = parser.parse_args().weeks, Report()
    asyncio.run(_measure_cpu(report))
    _measure_detection(report)
    if weeks > 0:
        _measure_false_findings(report, weeks)
    return 1 if report.missed else 0


if __name__ == "__main__":
    sys.exit(main())
