"""Format the table of `skep top traffic`: requests, errors and latency, now or with graphs."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from skep.api.ids import short_id
from skep.api.types.monitoring.cluster_stats import ServiceStats, TaskStats
from skep.api.types.monitoring.traffic import TrafficHistory, TrafficStats
from skep.client.output.graphs import draw_graph, find_peak
from skep.client.output.tables import format_table
from skep.client.output.terminal import colored

SUMMARY_HEADINGS = ("REQ/S", "ERRORS", "P95")
_HEADINGS = ("REQ/S", "ERRORS", "P50", "P95", "P99", "2XX", "3XX", "4XX", "5XX", "ABANDONED")
_HISTORY_HEADINGS = (
    *("REQ/S", "HISTORY", "PEAK"),
    *("ERRORS/S", "HISTORY", "PEAK"),
    *("P95", "HISTORY", "PEAK"),
)
_HIGH_ERROR_RATIO = 0.01
# The minimum scale of each graph, so that a few requests stay flat.
_MIN_RATE_SCALE, _MIN_ERROR_SCALE, _MIN_LATENCY_SCALE_MS = 1, 0.1, 10


def format_traffic(services: Sequence[ServiceStats], *, has_history: bool) -> Iterator[str]:
    """Yield the lines of a table of HTTP services."""
    note = "NOTE" if any(service.TrafficReason for service in services) else ""
    rows = [
        (
            service.Name,
            *(
                _format_history(service.Traffic, service.TrafficHistory)
                if service.TrafficHistory
                else _format_current(service.Traffic)
            ),
            service.TrafficReason,
        )
        for service in services
        if service.Traffic is not None
    ]
    headings = _HISTORY_HEADINGS if has_history else _HEADINGS
    return format_table([("SERVICE", *headings, note), *rows])


def format_breakdown(service: ServiceStats, tasks: Sequence[TaskStats]) -> Iterator[str]:
    """Yield the tables of a service's revisions and tasks, each after an empty line."""
    if service.TrafficByRevision:
        revisions = [
            (
                revision.Release.describe() if revision.Release else str(revision.Revision or "-"),
                *_format_current(revision.Traffic),
            )
            for revision in service.TrafficByRevision
        ]
        yield from ("", *format_table([("REVISION", *_HEADINGS), *revisions]))
    if rows := [
        (task.Name, short_id(task.ID), task.Node, *_format_current(task.Traffic))
        for task in tasks
        if task.Traffic is not None
    ]:
        yield from ("", *format_table([("TASK", "ID", "NODE", *_HEADINGS), *rows]))


def format_summary(traffic: TrafficStats | None) -> tuple[str, ...]:
    """Return the cells below `SUMMARY_HEADINGS`."""
    if traffic is None:
        return ("-",) * len(SUMMARY_HEADINGS)
    rate, latency = _format_rate(traffic.RequestsPerSecond), _format_latency(traffic.LatencyP95Ms)
    return rate, _format_errors(traffic), latency


def _format_current(traffic: TrafficStats) -> tuple[str, ...]:
    latencies = traffic.LatencyP50Ms, traffic.LatencyP95Ms, traffic.LatencyP99Ms
    statuses = traffic.Status2xx, traffic.Status3xx, traffic.Status4xx, traffic.Status5xx
    return (
        _format_rate(traffic.RequestsPerSecond),
        _format_errors(traffic),
        *map(_format_latency, latencies),
        *map(str, statuses),
        str(traffic.Abandoned),
    )


def _format_history(traffic: TrafficStats, history: TrafficHistory) -> tuple[str, ...]:
    errors_per_s = traffic.Errors / traffic.WindowSeconds
    return (
        *_format_series(
            _format_rate, traffic.RequestsPerSecond, history.RequestsPerSecond, _MIN_RATE_SCALE
        ),
        *_format_series(_format_rate, errors_per_s, history.ErrorsPerSecond, _MIN_ERROR_SCALE),
        *_format_series(
            _format_latency, traffic.LatencyP95Ms, history.LatencyP95Ms, _MIN_LATENCY_SCALE_MS
        ),
    )


def _format_series(
    format_value: Callable[[float | None], str],
    current: float | None,
    past: Sequence[float | None],
    min_scale: float,
) -> tuple[str, str, str]:
    """Return the cells of the current value, the graph and the peak."""
    peak = find_peak([*past, current])
    return format_value(current), draw_graph(past, min_scale), format_value(peak)


def _format_errors(traffic: TrafficStats) -> str:
    """Format the share of failed requests, which is never rounded down to none."""
    if not traffic.Errors:
        return "0%" if traffic.Requests else "-"
    ratio = traffic.Errors / traffic.Requests
    text = "<0.1%" if ratio < 0.001 else f"{round(ratio * 100, 1):g}%"
    return colored(text, "red") if ratio >= _HIGH_ERROR_RATIO else text


def _format_rate(per_s: float | None) -> str:
    if per_s is None:
        return "-"
    return f"{per_s:.0f}" if per_s >= 10 else f"{per_s:.2g}"


def _format_latency(latency_ms: float | None) -> str:
    if latency_ms is None:
        return "-"
    if latency_ms >= 1000:
        return f"{round(latency_ms / 1000, 1):g}s"
    return f"{round(latency_ms, 1 if latency_ms < 10 else 0):g}ms"
