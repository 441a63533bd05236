"""Format the tables of `skep top`: current usage beside limits, or with graphs of its history."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from skep.api.ids import short_id
from skep.api.types.monitoring.cluster_stats import (
    NodeStats,
    ResourceUsage,
    ServiceStats,
    TaskStats,
    UsageHistory,
)
from skep.client.commands.monitoring.top_traffic import SUMMARY_HEADINGS, format_summary
from skep.client.output.graphs import draw_graph, find_peak
from skep.client.output.tables import format_table
from skep.client.output.terminal import colored

Stats = NodeStats | ServiceStats | TaskStats

_NAME_HEADINGS = {
    "nodes": ("NODE", "TASKS"),
    "services": ("SERVICE", "TASKS"),
    "tasks": ("TASK", "ID", "NODE"),
}
_HISTORY_HEADINGS = (
    *("CPU", "HISTORY", "PEAK"),
    *("MEMORY", "HISTORY", "PEAK"),
    *("NET", "HISTORY", "PEAK"),
)
_HIGH_USAGE_RATIO = 0.9
# The minimum scale of each graph, so that an idle task's noise stays flat.
_MIN_CPU_SCALE, _MIN_BYTES_SCALE = 50_000_000, 1024


def format_stats(
    kind: str, items: Sequence[Stats], *, has_history: bool, has_traffic: bool = False
) -> Iterator[str]:
    """Yield the lines of a table of nodes, services or tasks."""
    limit = "CAPACITY" if kind == "nodes" else "LIMIT"
    current = ("CPU", "RESERVED", limit, "MEMORY", "RESERVED", limit, "NET IN", "NET OUT")
    note = "NOTE" if any(item.Reason for item in items) else ""
    values = _HISTORY_HEADINGS if has_history else current
    headings = (*_NAME_HEADINGS[kind], *values, *(SUMMARY_HEADINGS if has_traffic else ()), note)
    return format_table([headings, *(_format_row(item, has_traffic=has_traffic) for item in items)])


def format_cores(nano_cpus: int) -> str:
    """Format CPU in cores, as `--limit-cpu` takes it."""
    return f"{nano_cpus / 1e9:.3f}"


def format_bytes(count: int) -> str:
    """Format a size in binary units, as `docker stats` does."""
    value = float(count)
    for unit in ("B", "KiB", "MiB", "GiB"):
        if round(value, 1) < 1024:
            return f"{round(value, 1):g}{unit}"
        value /= 1024
    return f"{round(value, 1):g}TiB"


def _format_row(item: Stats, *, has_traffic: bool) -> tuple[str, ...]:
    names = (
        (item.Name, short_id(item.ID), item.Node)
        if isinstance(item, TaskStats)
        else (item.Name, str(item.Tasks))
    )
    history = item.History
    values = _format_current(item) if history is None else _format_history(item.Usage, history)
    if has_traffic and not isinstance(item, NodeStats):
        values += format_summary(item.Traffic)
    return *names, *values, item.Reason


def _format_current(item: Stats) -> tuple[str, ...]:
    usage, reserved = item.Usage, item.Reservation
    limit = item.Capacity if isinstance(item, NodeStats) else item.Limit
    cpu = memory = receive = transmit = None
    if usage is not None:
        cpu, memory = usage.NanoCPUs, usage.MemoryBytes
        receive, transmit = usage.ReceiveBytesPerSecond, usage.TransmitBytesPerSecond
    return (
        _format_usage(format_cores, cpu, limit.NanoCPUs),
        _format_optional(format_cores, reserved.NanoCPUs or None),
        _format_optional(format_cores, limit.NanoCPUs or None),
        _format_usage(format_bytes, memory, limit.MemoryBytes),
        _format_optional(format_bytes, reserved.MemoryBytes or None),
        _format_optional(format_bytes, limit.MemoryBytes or None),
        _format_optional(_format_rate, receive),
        _format_optional(_format_rate, transmit),
    )


def _format_history(usage: ResourceUsage | None, history: UsageHistory) -> tuple[str, ...]:
    cpu = memory = traffic = None
    if usage is not None:
        cpu, memory = usage.NanoCPUs, usage.MemoryBytes
        traffic = usage.ReceiveBytesPerSecond + usage.TransmitBytesPerSecond
    directions = zip(history.ReceiveBytesPerSecond, history.TransmitBytesPerSecond, strict=True)
    past_traffic = [
        None if receive is None or transmit is None else receive + transmit
        for receive, transmit in directions
    ]
    return (
        *_format_series(format_cores, cpu, history.NanoCPUs, _MIN_CPU_SCALE),
        *_format_series(format_bytes, memory, history.MemoryBytes, _MIN_BYTES_SCALE),
        *_format_series(_format_rate, traffic, past_traffic, _MIN_BYTES_SCALE),
    )


def _format_series(
    format_value: Callable[[int], str],
    current: int | None,
    past: Sequence[int | None],
    min_scale: int,
) -> tuple[str, str, str]:
    """Return the cells of the current value, the graph and the peak."""
    return (
        _format_optional(format_value, current),
        draw_graph(past, min_scale),
        _format_optional(format_value, find_peak([*past, current])),
    )


def _format_usage(format_value: Callable[[int], str], value: int | None, limit: int) -> str:
    if value is None or not limit:
        return _format_optional(format_value, value)
    text = f"{format_value(value)} ({value / limit:.0%})"
    return colored(text, "yellow") if value >= _HIGH_USAGE_RATIO * limit else text


def _format_optional(format_value: Callable[[int], str], value: int | None) -> str:
    return "-" if value is None else format_value(value)


def _format_rate(bytes_per_s: int) -> str:
    return f"{format_bytes(bytes_per_s)}/s"
