"""Compute usage from two readings of the kernel's counters."""

from __future__ import annotations

from msgspec import Struct

from skep.api.types.usage import Usage, UsageReport, UsageSample

# Rates over a shorter time are mostly noise.
_MIN_WINDOW_S = 1.0


class UsageCounters(Struct, frozen=True, kw_only=True):
    """The counters of a node or a task at `time_s`, which is monotonic."""

    time_s: float
    cpu_s: float = 0.0
    memory_bytes: int = 0
    receive_bytes: int = 0
    transmit_bytes: int = 0


class TaskCounters(UsageCounters, frozen=True, kw_only=True):
    """The counters of a task's container, which started `age_s` ago as process `pid`."""

    pid: int
    age_s: float


class CounterReading(Struct, frozen=True):
    """The counters of the node, and of its running tasks by id."""

    node: UsageCounters
    tasks: dict[str, TaskCounters]


def build_report(previous: CounterReading, current: CounterReading, now_s: float) -> UsageReport:
    """Return the usage between two readings."""
    tasks = {}
    for task_id, counters in current.tasks.items():
        baseline = _find_baseline(previous, task_id, counters)
        if baseline is not None and (sample := _compute_sample(baseline, counters)) is not None:
            tasks[task_id] = sample
    return UsageReport(
        node=_compute_sample(previous.node, current.node),
        tasks=tasks,
        age_s=max(now_s - current.node.time_s, 0),
    )


def _find_baseline(
    previous: CounterReading, task_id: str, counters: TaskCounters
) -> UsageCounters | None:
    """Return a task's previous counters. For a new container, return zeros at its start time."""
    baseline = previous.tasks.get(task_id)
    if baseline is not None and baseline.pid == counters.pid:
        return baseline
    started_s = counters.time_s - counters.age_s
    is_new = started_s >= previous.node.time_s - _MIN_WINDOW_S
    return UsageCounters(time_s=started_s) if is_new else None


def _compute_sample(before: UsageCounters, after: UsageCounters) -> UsageSample | None:
    """Return the usage between two times; None if they are too close.

    A counter that decreased has the rate 0: it was reset, or an interface was removed.
    """
    window_s = after.time_s - before.time_s
    if window_s < _MIN_WINDOW_S:
        return None
    usage = Usage(
        cpu_cores=max(after.cpu_s - before.cpu_s, 0) / window_s,
        memory_bytes=after.memory_bytes,
        receive_bytes_per_s=max(after.receive_bytes - before.receive_bytes, 0) / window_s,
        transmit_bytes_per_s=max(after.transmit_bytes - before.transmit_bytes, 0) / window_s,
    )
    return UsageSample(usage, window_s)
