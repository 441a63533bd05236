"""Select the running tasks, and sum their usage, reservations and limits."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec.structs import astuple

from manager.reporting.stats_series import TimedSample
from manager.reporting.stats_store import StatsStore
from manager.state.objects.task import Task
from manager.tasks.core.index_entry import get_resources
from skep.api.types.monitoring.cluster_stats import ResourceAmount
from skep.api.types.monitoring.usage import Usage
from skep.api.types.tasks import TaskState

# A task with a health check is STARTING until it is healthy, although its container runs.
_RUNNING_STATES = (TaskState.RUNNING, TaskState.STARTING)


def sample_running_tasks(
    stats: StatsStore, tasks: Iterable[Task], now_s: float
) -> Iterator[tuple[Task, TimedSample | None]]:
    """Yield each running task with its current sample.

    A stopping task is included only while it has samples, since on a lost node it would be
    reported as running indefinitely.
    """
    not_before_s = now_s - stats.max_age_s
    for task in tasks:
        if task.status.State in _RUNNING_STATES:
            sample = stats.tasks.get_latest(task.id, not_before_s)
            if sample is not None or task.desired_state < TaskState.SHUTDOWN:
                yield task, sample


class UsageSum:
    """Like `TaskSum`, but sums only usage, which makes it three times as fast."""

    def __init__(self, stats: StatsStore, now_s: float) -> None:
        self._series = stats.tasks
        self._not_before_s = now_s - stats.max_age_s
        self._partial_sums: list[tuple[float, ...]] = []
        self._has_tasks = False

    def add(self, tasks: Iterable[Task]) -> None:
        """Add tasks, ignoring any that are not running."""
        running = [task for task in tasks if task.status.State in _RUNNING_STATES]
        part = self._series.sum_latest([task.id for task in running], self._not_before_s)
        if part is not None:
            self._partial_sums.append(astuple(part))
        self._has_tasks |= any(task.desired_state < TaskState.SHUTDOWN for task in running)

    @property
    def usage(self) -> Usage | None:
        """The usage of the tasks that have a sample; None if tasks run, but none has a sample."""
        if self._has_tasks and not self._partial_sums:
            return None
        return Usage(*map(sum, zip(*self._partial_sums, strict=True)))


class TaskSum:
    """The sums over the running tasks of a node or a service."""

    def __init__(self) -> None:
        self.task_count = 0
        self.sample_count = 0
        self._cpu = self._memory = self._receive = self._transmit = 0.0
        # Task counts by (reservation, limit); a service has few distinct pairs.
        self._resources: dict[tuple[ResourceAmount, ResourceAmount], int] = {}

    def add(self, task: Task, sample: TimedSample | None) -> None:
        """Add a task."""
        self.task_count += 1
        resources = get_resources(task)
        self._resources[resources] = self._resources.get(resources, 0) + 1
        if sample is not None:
            usage = sample.usage
            self.sample_count += 1
            self._cpu += usage.cpu_cores
            self._memory += usage.memory_bytes
            self._receive += usage.receive_bytes_per_s
            self._transmit += usage.transmit_bytes_per_s

    @property
    def usage(self) -> Usage | None:
        """The usage of the tasks that have a sample; None if tasks run, but none has a sample."""
        if self.task_count and not self.sample_count:
            return None
        return Usage(self._cpu, self._memory, self._receive, self._transmit)

    @property
    def reservation(self) -> ResourceAmount:
        """The sum of the reservations."""
        counts = self._resources.items()
        return ResourceAmount(
            sum(reserved.NanoCPUs * count for (reserved, _), count in counts),
            sum(reserved.MemoryBytes * count for (reserved, _), count in counts),
        )

    @property
    def limit(self) -> ResourceAmount:
        """The sum of the limits; 0 for a resource that any task may use without limit."""
        counts = self._resources.items()
        cpus = [limit.NanoCPUs * count for (_, limit), count in counts]
        memory = [limit.MemoryBytes * count for (_, limit), count in counts]
        return ResourceAmount(sum(cpus) if all(cpus) else 0, sum(memory) if all(memory) else 0)
