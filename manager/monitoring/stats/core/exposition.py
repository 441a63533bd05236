"""Write statistics in Prometheus' text format.

prometheus_client is not used, because it re-escapes the labels of every sample in one blocking
call. For 20,000 tasks, that would stall the event loop for most of a second.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from manager.monitoring.stats.core.traffic import count_by_class
from manager.reporting.stats_series import Totals
from skep.api.types.monitoring.cluster_stats import (
    NodeStats,
    ResourceAmount,
    ServiceStats,
    TaskStats,
)
from skep.api.types.networking.gateway import LATENCY_BOUNDS_MS, RequestCount

_ESCAPES = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})
# Help texts, keyed by metric name suffix. Names that end in `_total` are counters.
_HELP = {
    "cpu_seconds_total": "Total CPU time consumed by the {}, in seconds.",
    "cpu_cores": "Current CPU usage of the {}, in cores.",
    "memory_working_set_bytes": "Current memory usage of the {}, excluding reclaimable caches.",
    "network_receive_bytes_total": "Total bytes received by the {}.",
    "network_transmit_bytes_total": "Total bytes transmitted by the {}.",
    "network_receive_bytes_per_second": "Network receive rate of the {}.",
    "network_transmit_bytes_per_second": "Network transmit rate of the {}.",
    "cpu_capacity_cores": "CPU capacity of the {}, in cores.",
    "memory_capacity_bytes": "Memory capacity of the {}.",
    "cpu_reservation_cores": "CPU cores reserved by the running tasks of the {}.",
    "memory_reservation_bytes": "Memory reserved by the running tasks of the {}.",
    "cpu_limit_cores": "CPU limit of the {}.",
    "memory_limit_bytes": "Memory limit of the {}.",
    "stats_available": "1 if the leader has complete and current samples for the {}.",
    "requests_total": "Total HTTP requests to the {}, by class of status.",
    "request_errors_total": "Total HTTP requests to the {} that have failed.",
    "request_duration_seconds": "Time until the {} has sent the headers of a response.",
}
_HISTOGRAM = "request_duration_seconds"
# Each is one of `LATENCY_BOUNDS_MS`. Tasks are many, and so have fewer buckets.
_BUCKETS_MS = (5, 10, 20, 50, 100, 250, 500, 1000, 2000, 5000, 10000, 30000)
_TASK_BUCKETS_MS = (10, 100, 1000, 10000)


class Exposition:
    """Collects samples, and groups them by metric as the format requires."""

    def __init__(self) -> None:
        self._lines: dict[tuple[str, str], bytearray] = {}

    def add_node(self, node: NodeStats, totals: Totals | None) -> None:
        """Add a node's metrics."""
        values = {
            "stats_available": int(not node.Reason),
            **_get_counters(node, totals),
            **_get_amounts("capacity", node.Capacity),
            **_get_amounts("reservation", node.Reservation),
        }
        self._add("node", values, node=node.Name, node_id=node.ID)

    def add_service(self, service: ServiceStats) -> None:
        """Add a service's metrics. They are gauges, since a sum of counters falls as tasks end."""
        values = {
            "stats_available": int(not service.Reason),
            **_get_amounts("reservation", service.Reservation),
            **_get_amounts("limit", service.Limit),
        }
        if (usage := service.Usage) is not None:
            values["cpu_cores"] = usage.NanoCPUs / 1e9
            values["memory_working_set_bytes"] = usage.MemoryBytes
            values["network_receive_bytes_per_second"] = usage.ReceiveBytesPerSecond
            values["network_transmit_bytes_per_second"] = usage.TransmitBytesPerSecond
        self._add("service", values, service=service.Name, stack=service.Stack)

    def add_task(self, task: TaskStats, totals: Totals | None) -> None:
        """Add a task's metrics."""
        values = {**_get_counters(task, totals), **_get_amounts("limit", task.Limit)}
        self._add("task", values, **_get_task_labels(task))

    def add_service_requests(
        self, service: ServiceStats, total: RequestCount, revisions: Mapping[int, RequestCount]
    ) -> None:
        """Add the request counters of a service, and of its revisions."""
        labels = {"service": service.Name, "stack": service.Stack}
        self._add_requests("service", total, _BUCKETS_MS, labels)
        for number, count in revisions.items():
            self._add_requests("revision", count, _BUCKETS_MS, {**labels, "revision": str(number)})

    def add_task_requests(self, task: TaskStats, total: RequestCount) -> None:
        """Add a task's request counters."""
        self._add_requests("task", total, _TASK_BUCKETS_MS, _get_task_labels(task))

    def render(self) -> bytes:
        """Return all samples."""
        return b"".join(self._lines.values())

    def _add(self, kind: str, values: dict[str, float], **labels: str) -> None:
        label_text = _format_labels(labels)
        for suffix, value in values.items():
            self._write(kind, suffix, f"skep_{kind}_{suffix}{{{label_text}}} {value}\n")

    def _add_requests(
        self, kind: str, count: RequestCount, buckets_ms: Sequence[int], labels: dict[str, str]
    ) -> None:
        """Add counters and a histogram, which has no `_sum`: gateways report only buckets."""
        label_text = _format_labels(labels)
        for name, value in count_by_class(count).items():
            line = f'skep_{kind}_requests_total{{{label_text},class="{name}"}} {value}\n'
            self._write(kind, "requests_total", line)
        line = f"skep_{kind}_request_errors_total{{{label_text}}} {count.errors}\n"
        self._write(kind, "request_errors_total", line)
        name, responses = f"skep_{kind}_{_HISTOGRAM}", sum(count.latencies)
        lines = [
            f'{name}_bucket{{{label_text},le="{bound_ms / 1000}"}} '
            f"{sum(count.latencies[: LATENCY_BOUNDS_MS.index(bound_ms) + 1])}\n"
            for bound_ms in buckets_ms
        ]
        lines.append(f'{name}_bucket{{{label_text},le="+Inf"}} {responses}\n')
        lines.append(f"{name}_count{{{label_text}}} {responses}\n")
        self._write(kind, _HISTOGRAM, "".join(lines))

    def _write(self, kind: str, suffix: str, text: str) -> None:
        lines = self._lines.get((kind, suffix))
        if lines is None:
            lines = self._lines[kind, suffix] = bytearray(_format_header(kind, suffix))
        lines += text.encode()


def _format_labels(labels: dict[str, str]) -> str:
    return ",".join(
        [f'{name}="{text.translate(_ESCAPES)}"' for name, text in labels.items() if text]
    )


def _format_header(kind: str, suffix: str) -> bytes:
    name = f"skep_{kind}_{suffix}"
    metric_type = "counter" if suffix.endswith("_total") else "gauge"
    if suffix == _HISTOGRAM:
        metric_type = "histogram"
    return f"# HELP {name} {_HELP[suffix].format(kind)}\n# TYPE {name} {metric_type}\n".encode()


def _get_task_labels(task: TaskStats) -> dict[str, str]:
    return {
        "service": task.Service,
        "stack": task.Stack,
        "slot": str(task.Slot or ""),
        "node": task.Node,
        "task_id": task.ID,
    }


def _get_counters(item: NodeStats | TaskStats, totals: Totals | None) -> dict[str, float]:
    if item.Usage is None or totals is None:
        return {}
    return {
        "cpu_seconds_total": round(totals.cpu_s, 4),
        "memory_working_set_bytes": item.Usage.MemoryBytes,
        "network_receive_bytes_total": round(totals.receive_bytes),
        "network_transmit_bytes_total": round(totals.transmit_bytes),
    }


def _get_amounts(name: str, amount: ResourceAmount) -> dict[str, float]:
    """Return the non-zero values of a reservation, limit or capacity."""
    values: dict[str, float] = {}
    if amount.NanoCPUs:
        values[f"cpu_{name}_cores"] = amount.NanoCPUs / 1e9
    if amount.MemoryBytes:
        values[f"memory_{name}_bytes"] = amount.MemoryBytes
    return values
