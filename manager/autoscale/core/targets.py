"""The resources that a service can scale on, and their targets in cores and bytes."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec import Struct

from manager.autoscale.core.policy import AutoscalePolicy
from skep.api.types.autoscale import Metric
from skep.api.types.resources import Limit, ResourceObject
from skep.api.types.tasks import TaskSpec


class TaskTarget(Struct, frozen=True):
    """A task's target for CPU or memory; `value` is 0 for a percentage of no reservation."""

    metric: Metric
    value: float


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


def _get_amount(resources: Limit | ResourceObject | None, metric: Metric) -> float:
    if resources is None:
        return 0.0
    return resources.NanoCPUs / 1e9 if metric is Metric.CPU else resources.MemoryBytes
