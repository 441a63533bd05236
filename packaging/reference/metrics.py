"""Format the reference page of the metrics.

Each collector has its own names and help texts, so this module runs them on example objects.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path

from prometheus_client.parser import text_string_to_metric_families

from agent.metrics.prometheus import NodeCollector
from engine.system.env import ObjectCounts
from manager.monitoring.metrics import (
    build_quorum_gauges,
    build_replication_gauges,
    build_state_gauges,
)
from manager.monitoring.prometheus import PrometheusMetrics
from manager.monitoring.stats.core.exposition import Exposition
from manager.overload.monitor import LoadMonitor
from manager.raft.core.managers import RaftMember
from manager.reporting.metrics import Gauge
from manager.reporting.stats_series import Totals
from manager.rollouts.metrics import ROLLOUT_GAUGES
from manager.server.metrics import RAFT_GAUGES, collect_store_gauges, read_disk_gauges
from manager.state.core.query import View
from manager.state.core.state import empty_state
from reference.markdown import format_table
from skep.api.types.monitoring.cluster_stats import (
    NodeStats,
    ResourceAmount,
    ResourceUsage,
    ServiceStats,
    TaskStats,
)
from skep.api.types.monitoring.node_health import HealthReport, NodeProblem
from skep.api.types.networking.gateway import RequestCount
from skep.process.clock import SystemClock

_INTRODUCTION = """\
# Metrics

Every metric of `/metrics`, with its labels and its help text.
[Prometheus and Grafana](prometheus.md) explains the scrape and the alerts.
"""
_COLUMNS = ("metric", "type", "labels", "meaning")
_Row = tuple[str, str, str, str]


def format_page() -> str:
    """Return the page."""
    sections = {
        "On every node": _parse_rows(_render_node()),
        "On managers": [*map(_format_row, _list_manager_gauges()), *_parse_rows(_render_raft())],
        "On the leader": _parse_rows(_render_usage()),
    }
    parts = [_INTRODUCTION]
    for title, rows in sections.items():
        parts += [f"## {title}\n", format_table(_COLUMNS, sorted(rows))]
    return "\n".join(parts)


def _format_row(gauge: Gauge) -> _Row:
    return f"`{gauge.name}`", "gauge", _format_labels(gauge.label_names), gauge.help_text


def _format_labels(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names if name != "le")


def _parse_rows(exposition: bytes) -> Iterator[_Row]:
    """Yield Skep's metrics, without those that prometheus_client adds."""
    for family in text_string_to_metric_families(exposition.decode()):
        if family.name.startswith(("process_", "python_")) or family.name.endswith("_created"):
            continue
        name = f"{family.name}_total" if family.type == "counter" else family.name
        labels = _format_labels(family.samples[0].labels)
        yield f"`{name}`", family.type, labels, family.documentation


def _render_node() -> bytes:
    health = HealthReport(problems=(NodeProblem(reason="example", message=""),))
    return NodeCollector(Path("/"), ObjectCounts(), 1, health).render()


def _list_manager_gauges() -> Iterator[Gauge]:
    view = View(empty_state())
    yield from build_state_gauges(view, 0)
    yield from build_replication_gauges(view, {})
    yield from collect_store_gauges(view)
    yield from read_disk_gauges(Path("/"))
    yield from build_quorum_gauges(
        [RaftMember(raft_id=1, node_id="", address="", is_reachable=True)]
    )
    yield from LoadMonitor(SystemClock()).collect_gauges()
    for name, (help_text, _) in RAFT_GAUGES.items():
        yield Gauge(name, help_text, [])
    for name, (help_text, labels) in ROLLOUT_GAUGES.items():
        yield Gauge(f"skep_rollout_{name}", help_text, [], ("service", *labels))


def _render_raft() -> bytes:
    metrics = PrometheusMetrics(list)
    metrics.observe_proposal("committed", 0)
    return metrics.render()


def _render_usage() -> bytes:
    """Return the metrics of a node, a service and a task. A value of 0 would be omitted."""
    amount, totals, count = ResourceAmount(1, 1), Totals(1, 1, 1), RequestCount(1, statuses=(1,))
    usage = ResourceUsage(
        NanoCPUs=1, MemoryBytes=1, ReceiveBytesPerSecond=1, TransmitBytesPerSecond=1
    )
    node = NodeStats(
        ID="1", Name="node1", Usage=usage, Reason="", Reservation=amount, Capacity=amount, Tasks=1
    )  # fmt: skip
    service = ServiceStats(
        ID="1", Name="web", Usage=usage, Reason="", Reservation=amount, Limit=amount, Stack="shop",
        Tasks=1, SampledTasks=1,
    )  # fmt: skip
    task = TaskStats(
        ID="1", Name="web.1", Usage=usage, Reason="", Reservation=amount, Limit=amount, Slot=1,
        Service="web", ServiceID="1", Stack="shop", Node="node1", NodeID="1",
    )  # fmt: skip
    exposition = Exposition()
    exposition.add_node(node, totals)
    exposition.add_service(service)
    exposition.add_service_requests(service, count, {1: count})
    exposition.add_task(task, totals)
    exposition.add_task_requests(task, count)
    return exposition.render()
