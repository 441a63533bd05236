"""Measure what statistics cost the leader, or with --node an agent.

Run it with `python -m bench.managers.stats`.

The leader serves real gRPC sessions of simulated agents, whose heartbeats carry samples in every
second period of five seconds. The cost is the difference in the leader's CPU time, plus that of the
sums of services, which it computes in all periods. Prints each result with its target, and exits
with 1 if a target is missed.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import signal
import statistics
import sys
import time
import tracemalloc
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from agent.stats.core.usage import build_report
from agent.stats.kernel_counters import KernelCounters, TaskProcess
from bench.harness.servers import Skep
from bench.managers.store import Report
from bench.scale.fleet import Fleet
from bench.scale.managers import build_spec, read_cpu_s, run_cluster
from manager.reporting.stats_series import RETENTION_S, SeriesTable
from manager.reporting.stats_store import STEP_S, TASK_STEP_S
from protos.usage import to_wire
from skep.api.ids import new_object_id
from skep.api.types.monitoring.usage import Usage, UsageSample
from skep.process.clock import SystemClock
from tests.integration.managers.process import ManagerProcess
from tests.integration.node.images import busybox_archive

_PERIOD_S = 5.0
_ROUNDS = 3
_MAX_POLLS = 60
_TIMEOUT_S = 120.0
_SERVICES = 20
_SERVICES_PATH = "/cluster/stats/services"
_NODE_TASKS = 100
_QUERIES = {
    "the 50 busiest tasks": "/cluster/stats/tasks?sort=cpu&limit=50",
    "250 nodes with history": "/cluster/stats/nodes?history=3600",
    "Prometheus metrics": "/cluster/stats/metrics",
}


def measure_cpu_percent(pid: int, work: Callable[[], object], repeats: int = 1) -> float:
    """Return a process's CPU time during `work`, as a share of one period."""
    before_s = read_cpu_s(pid)
    for _ in range(repeats):
        work()
    return (read_cpu_s(pid) - before_s) / repeats / _PERIOD_S * 100


def measure_query(report: Report, manager: ManagerProcess, name: str, path: str) -> None:
    """Report how long a query takes, and the longest that another request waits meanwhile."""
    waits_s = []
    started_s = time.perf_counter()
    with ThreadPoolExecutor(1) as pool:
        query = pool.submit(manager.request, "GET", path)
        while not query.done():
            sent_s = time.perf_counter()
            manager.get("/health/live")
            waits_s.append(time.perf_counter() - sent_s)
            time.sleep(0.005)
    assert query.result().status == 200, query.result().body
    report.add_info(name, (time.perf_counter() - started_s) * 1e3, "ms")
    report.add("  longest wait of another request", max(waits_s) * 1e3, "ms", 100, least=False)


def start_tasks(manager: ManagerProcess, fleet: Fleet, tasks: int) -> None:
    """Create services, and wait until all their tasks have samples."""
    for number in range(_SERVICES):
        manager.request("POST", "/services/create", build_spec(f"web{number}", tasks // _SERVICES))
    fleet.wait_until(lambda counts: counts.tasks_started >= tasks, _TIMEOUT_S)
    for _ in range(_MAX_POLLS):
        time.sleep(1)
        if sum(item["SampledTasks"] for item in manager.get(_SERVICES_PATH)["Items"]) == tasks:
            return
    raise AssertionError("some tasks have no samples")


def measure_leader(report: Report, manager: ManagerProcess, agents_pid: int) -> None:
    """Report the leader's CPU time without and with samples, and the cost of queries."""
    assert manager.process is not None
    pid = manager.process.pid
    percents: dict[int, list[float]] = {signal.SIGUSR1: [], signal.SIGUSR2: []}
    for _ in range(_ROUNDS):
        for switch, results in percents.items():
            os.kill(agents_pid, switch)
            results.append(measure_cpu_percent(pid, lambda: time.sleep(_PERIOD_S)))
    without, with_samples = map(statistics.mean, percents.values())
    # A list of services computes the same sums as the leader does once in each period.
    sums = measure_cpu_percent(pid, lambda: manager.get(_SERVICES_PATH), repeats=5)
    report.add_info("leader, heartbeats without samples", without, "% of core")
    report.add_info("leader, heartbeats with samples", with_samples, "% of core")
    report.add_info("sums of services, included in both", sums, "% of core")
    report.add("cost of statistics", with_samples - without + sums, "% of core", 10, least=False)
    for name, path in _QUERIES.items():
        measure_query(report, manager, name, path)


def measure_series_bytes(step_s: int, count: int) -> float:
    """Return the memory of one series that covers an hour."""
    object_ids = [new_object_id() for _ in range(count)]
    sample = UsageSample(Usage(1, 2, 3, 4), step_s)
    tracemalloc.start()
    table = SeriesTable(step_s)
    for time_s in range(0, RETENTION_S + 2 * step_s, step_s):
        for object_id in object_ids:
            table.add(object_id, sample, time_s)
    size, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    return size / count


async def measure_sampling(report: Report, processes: list[TaskProcess]) -> None:
    """Report the CPU time of a reading and of the report, and the report's size."""
    clock = SystemClock()
    counters = KernelCounters(lambda: processes, clock)
    first = await counters.read()
    await asyncio.sleep(1)
    read_s, report_s = [], []
    for _ in range(20):
        started_s = time.process_time()
        reading = await counters.read()
        read_s.append(time.process_time() - started_s)
        message = to_wire(build_report(first, reading, clock.now_s()))
        report_s.append(time.process_time() - started_s - read_s[-1])
    assert message is not None
    assert len(message.tasks) == len(processes)
    reading_ms, report_ms = statistics.median(read_s) * 1e3, statistics.median(report_s) * 1e3
    report.add(f"reading of {len(processes)} tasks, in a thread", reading_ms, "ms", 50, least=False)
    report.add("their report, on the event loop", report_ms, "ms", 5, least=False)
    report.add_info("its size", message.ByteSize(), "bytes")


def measure_node(report: Report) -> None:
    """Start real containers, and measure their sampling."""
    daemon = Skep()
    try:
        server = daemon.start()
        server.docker("load", stdin=busybox_archive())
        ids = [
            server.docker("run", "-d", "busybox", "sleep", "600").strip()
            for _ in range(_NODE_TASKS)
        ]
        pids = server.docker("inspect", "-f", "{{.State.Pid}}", *ids).split()
        processes = [
            TaskProcess(new_object_id(), container_id, int(pid), 0, has_own_network=True)
            for container_id, pid in zip(ids, pids, strict=True)
        ]
        asyncio.run(measure_sampling(report, processes))
    finally:
        daemon.stop()


def main() -> int:
    """Measure; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.managers.stats", description=__doc__)
    parser.add_argument("--agents", type=int, default=1000)
    parser.add_argument("--tasks", type=int, default=20_000, help="a multiple of 20")
    parser.add_argument("--node", action="store_true", help="sample 100 containers (needs root)")
    options = parser.parse_args()
    report = Report()
    if options.node:
        measure_node(report)
        return int(report.missed > 0)
    with run_cluster(1) as (manager,), Fleet(manager, options.agents) as fleet:
        fleet.wait_for_sessions(_TIMEOUT_S)
        start_tasks(manager, fleet, options.tasks)
        measure_leader(report, manager, fleet.process.pid)
    task_bytes = measure_series_bytes(TASK_STEP_S, 2000)
    report.add("an hour of a task", task_bytes, "bytes", 400, least=False)
    report.add_info("an hour of a node or service", measure_series_bytes(STEP_S, 200), "bytes")
    return int(report.missed > 0)


if __name__ == "__main__":
    sys.exit(main())
