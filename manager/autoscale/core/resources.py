"""Scale on CPU or memory: resolve targets to cores and bytes, and derive load from samples."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from msgspec import Struct

from manager.autoscale.core.reading import Reading
from manager.reporting.stats_store import StatsStore
from manager.rollouts.core.changes import split_canary_and_stable
from manager.rollouts.core.traffic import compute_target_weights
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.targets import is_target
from skep.api.labels.autoscale import AutoscalePolicy
from skep.api.types.cluster.autoscale import Metric
from skep.api.types.resources import Limit, ResourceObject
from skep.api.types.tasks import TaskSpec

# Tasks that use this much of their CPU limit are saturated: real demand may be much higher.
_SATURATION_THRESHOLD: Final = 0.95
SATURATION_FACTOR: Final = 3


class TaskTarget(Struct, frozen=True):
    """A task's CPU or memory target; `value` is 0 for a percentage of an unset reservation."""

    metric: Metric
    value: float


class TaskUsage(Struct, frozen=True, gc=False):
    """The usage and the CPU limit of one task."""

    cpu_cores: float
    memory_bytes: float
    cpu_limit_cores: float = 0.0


class ServiceUsage(Struct, frozen=True, kw_only=True):
    """The resource usage of the tasks that serve traffic.

    `groups` holds one group of tasks, or during a rollout, a canary group and a stable group.
    `warming_up` and `unreported` count the serving tasks that have no usable sample.
    """

    groups: Sequence[Sequence[TaskUsage]]
    warming_up: int = 0
    unreported: int = 0


def collect_usage(
    view: View, service: Service, stats: StatsStore, warm_up_s: float, now_s: float, now_ns: int
) -> ServiceUsage:
    """Return a service's usage. `now_s` is the monotonic time, and `now_ns` the wall-clock time."""
    groups, warming_up, unreported = [], 0, 0
    for tasks in _list_serving_tasks(view, service):
        group = []
        for task in tasks:
            sample = stats.get_task(task.id, now_s)
            warm_up_end_s = now_s - (now_ns - task.running_ns) / 1e9 + warm_up_s
            if sample is None and now_s >= max(warm_up_end_s, stats.started_s) + stats.extra_wait_s:
                unreported += 1
            elif sample is None or sample.time_s < warm_up_end_s:
                warming_up += 1
            else:
                usage, limit = sample.usage, get_limit(task.spec, Metric.CPU)
                group.append(TaskUsage(usage.cpu_cores, usage.memory_bytes, limit))
        if group:
            groups.append(group)
    return ServiceUsage(groups=groups, warming_up=warming_up, unreported=unreported)


def _list_serving_tasks(view: View, service: Service) -> list[list[Task]]:
    if active_rollout(view, service.id) is None:
        return [[task for task in view.tasks.by(service=service.id) if is_target(task)]]
    canary, stable = (
        [*filter(is_target, group)] for group in split_canary_and_stable(view, service)
    )
    weights = compute_target_weights(view, service, [*canary, *stable])
    return [[task for task in group if weights[task.id]] for group in (canary, stable)]


def build_resource_reading(usage: ServiceUsage, target: TaskTarget, replicas: int) -> Reading:
    """Return the reading for CPU or memory.

    A task without a usable sample counts as 0% of the target for scaling up, and 100% for scaling
    down. Tasks that are not running are ignored, so crashes cannot drive a service to its maximum.
    """
    metric = target.metric
    if not target.value:
        return Reading(metric=metric, target=0, error="the tasks have no reservation")
    if not usage.groups:
        error = "no task's node reports its usage" if usage.unreported else ""
        note = _describe_unmeasured(usage) or "no task is running"
        return Reading(metric=metric, target=target.value, note="" if error else note, error=error)
    is_cpu = metric is Metric.CPU
    sums = [sum(t.cpu_cores if is_cpu else t.memory_bytes for t in group) for group in usage.groups]
    means = [total / len(group) for total, group in zip(sums, usage.groups, strict=True)]
    if is_cpu:
        total = sum(sums)
        low = sum(
            cores * (SATURATION_FACTOR if _is_saturated(group) else 1)
            for cores, group in zip(sums, usage.groups, strict=True)
        )
    else:
        # Unlike CPU load, memory usage is not spread across tasks. An update's extra tasks would
        # inflate the total, so count at most `replicas` tasks.
        total = low = max(
            mean * min(len(group), replicas)
            for mean, group in zip(means, usage.groups, strict=True)
        )
    high = low + target.value * (usage.warming_up + usage.unreported)
    notes = ["the tasks are at their CPU limit" if low > total else "", _describe_unmeasured(usage)]
    if max(means) <= target.value:
        # No task is overloaded, so surge tasks of a rolling update must not cause a scale-up.
        low = min(low, target.value * replicas)
    note = "; ".join(filter(None, notes))
    return Reading(metric=metric, target=target.value, total=total, low=low, high=high, note=note)


def iter_task_targets(policy: AutoscalePolicy, task: TaskSpec) -> Iterator[TaskTarget]:
    """Yield the policy's targets for CPU and memory."""
    reservations = None if task.Resources is None else task.Resources.Reservations
    for metric, target in ((Metric.CPU, policy.cpu), (Metric.MEMORY, policy.memory)):
        if target is not None:
            unit = _get_amount(reservations, metric) if target.is_relative else 1
            yield TaskTarget(metric, target.value * unit)


def get_limit(task: TaskSpec, metric: Metric) -> float:
    """Return a task's limit in cores or bytes; 0 if it has none."""
    return _get_amount(None if task.Resources is None else task.Resources.Limits, metric)


def _is_saturated(group: Sequence[TaskUsage]) -> bool:
    limits = [task.cpu_limit_cores for task in group]
    used_cores = sum(task.cpu_cores for task in group)
    return all(limits) and used_cores >= _SATURATION_THRESHOLD * sum(limits)


def _describe_unmeasured(usage: ServiceUsage) -> str:
    counts = ((usage.warming_up, "warming up"), (usage.unreported, "without a sample"))
    return "; ".join(f"tasks {state}: {count}" for count, state in counts if count)


def _get_amount(resources: Limit | ResourceObject | None, metric: Metric) -> float:
    if resources is None:
        return 0.0
    return resources.NanoCPUs / 1e9 if metric is Metric.CPU else resources.MemoryBytes
