"""The daemon's own metrics in Prometheus' text format.

prometheus_client is imported lazily, in the worker thread of the first scrape.
"""

# ruff: noqa: PLC0415

from __future__ import annotations

import os
import resource
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from engine.system.env import ObjectCounts
from skep.api.types.monitoring.node_health import HealthReport, PathFault

if TYPE_CHECKING:
    from prometheus_client.core import Metric

_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")


@dataclass(frozen=True)
class NodeCollector:
    """Collects the metrics of one scrape. `certificate_expiry_s` is 0 outside a swarm."""

    data_root: Path
    counts: ObjectCounts
    certificate_expiry_s: float
    health: HealthReport | None = None

    def render(self) -> bytes:
        """Return the metrics as text. Blocks: call it in a thread."""
        from prometheus_client import generate_latest

        return generate_latest(self)

    def collect(self) -> Iterator[Metric]:
        """Yield the metrics of the disk, the process, the containers and the certificate."""
        from prometheus_client.core import GaugeMetricFamily

        disk = os.statvfs(self.data_root)
        for name, description, blocks in (
            ("skep_disk_size_bytes", "Size of the data root's disk.", disk.f_blocks),
            ("skep_disk_free_bytes", "Free space on the data root's disk.", disk.f_bavail),
        ):
            gauge = GaugeMetricFamily(name, description, labels=["path"])
            gauge.add_metric([str(self.data_root)], blocks * disk.f_frsize)
            yield gauge
        yield from _collect_process()
        containers = GaugeMetricFamily(
            "engine_daemon_container_states_containers", "Containers by state.", labels=["state"]
        )
        containers.add_metric(["running"], self.counts.running)
        containers.add_metric(["paused"], self.counts.paused)
        containers.add_metric(["stopped"], self.counts.stopped)
        yield containers
        if self.certificate_expiry_s:
            yield GaugeMetricFamily(
                "skep_certificate_end_timestamp_seconds",
                "Expiry of the node's certificate, which is renewed at half its lifetime.",
                self.certificate_expiry_s,
            )
        if self.health is not None:
            yield from _collect_health(self.health)


def _collect_health(report: HealthReport) -> Iterator[Metric]:
    from prometheus_client.core import GaugeMetricFamily

    paths = GaugeMetricFamily(
        "skep_broken_paths", "Number of tunnels that fail their probes.", labels=["fault"]
    )
    for fault in PathFault:
        paths.add_metric([fault], sum(path.fault is fault for path in report.broken_paths))
    yield paths
    problems = GaugeMetricFamily(
        "skep_problems", "Number of problems detected on this node, by reason.", labels=["reason"]
    )
    for reason, count in Counter(problem.reason for problem in report.problems).items():
        problems.add_metric([reason], count)
    yield problems


def _collect_process() -> Iterator[Metric]:
    from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

    usage = resource.getrusage(resource.RUSAGE_SELF)
    cpu_s = usage.ru_utime + usage.ru_stime
    resident_bytes = int(Path("/proc/self/statm").read_text().split()[1]) * _PAGE_BYTES
    open_fds = len(os.listdir("/proc/self/fd"))
    yield CounterMetricFamily("skep_daemon_cpu_seconds_total", "The daemon's CPU time.", cpu_s)
    yield GaugeMetricFamily(
        "skep_daemon_resident_memory_bytes", "The daemon's resident memory.", resident_bytes
    )
    yield GaugeMetricFamily("skep_daemon_open_fds", "Open file descriptors.", open_fds)
