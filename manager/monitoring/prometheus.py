"""Export the manager's metrics with prometheus_client."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cache

from prometheus_client.exposition import generate_latest
from prometheus_client.metrics import Counter, Histogram
from prometheus_client.metrics_core import GaugeMetricFamily
from prometheus_client.platform_collector import PlatformCollector
from prometheus_client.process_collector import ProcessCollector
from prometheus_client.registry import Collector, CollectorRegistry

from manager.reporting.metrics import Gauge

_BUCKETS_S = (*(0.0005 * 2**power for power in range(11)), 1.0, 4.0)


class PrometheusMetrics:
    """Implements `Metrics` with its own registry. Gauges are computed at scrape time."""

    def __init__(self, gauges: Callable[[], Iterable[Gauge]]) -> None:
        self._registry = CollectorRegistry()
        self._registry.register(_GaugeCollector(gauges))
        ProcessCollector(registry=self._registry)
        PlatformCollector(registry=self._registry)
        self._fsync_duration = Histogram(
            "skep_raft_fsync_seconds",
            "Latency of durable writes to the Raft log.",
            buckets=_BUCKETS_S,
            registry=self._registry,
        )
        self._proposal_duration = Histogram(
            "skep_raft_proposal_seconds",
            "Time from proposing an entry to applying it on this manager.",
            buckets=_BUCKETS_S,
            registry=self._registry,
        )
        proposal_count = Counter(
            "skep_raft_proposals",
            "Proposals made on this manager, by outcome.",
            ["outcome"],
            registry=self._registry,
        )
        self._get_proposal_count = cache(proposal_count.labels)

    def observe_write(self, seconds: float) -> None:
        """Record the duration of a durable write to the Raft log."""
        self._fsync_duration.observe(seconds)

    def observe_proposal(self, outcome: str, seconds: float) -> None:
        """Record the outcome of a proposal (committed, dropped, unknown) and its duration."""
        self._get_proposal_count(outcome).inc()
        self._proposal_duration.observe(seconds)

    def render(self, extra_gauges: Iterable[Gauge] = ()) -> bytes:
        """Return all metrics, plus `extra_gauges`, in the Prometheus text format."""
        extra_registry = CollectorRegistry()
        extra_registry.register(_GaugeCollector(lambda: extra_gauges))
        return generate_latest(self._registry) + generate_latest(extra_registry)


class _GaugeCollector(Collector):
    def __init__(self, read: Callable[[], Iterable[Gauge]]) -> None:
        self._read = read

    def collect(self) -> Iterable[GaugeMetricFamily]:
        for gauge in self._read():
            family = GaugeMetricFamily(gauge.name, gauge.help_text, labels=gauge.label_names)
            for labels, value in gauge.values:
                family.add_metric(labels, value)
            yield family
