"""The scheduler's queue of pending tasks, grouped by service and spec version."""

from __future__ import annotations

from itertools import islice

from manager.scheduler.core.requirements import ServiceVersion
from manager.state.objects.task import Task


class _TaskGroup:
    """The pending tasks of one spec version: preassigned to a node, or unassigned."""

    __slots__ = ("preassigned", "unassigned")

    def __init__(self) -> None:
        self.preassigned: dict[str, Task] = {}
        self.unassigned: dict[str, Task] = {}

    def __bool__(self) -> bool:
        return bool(self.preassigned or self.unassigned)


class PendingTasks:
    """Pending tasks, grouped by service and spec version.

    If no node fits a version's tasks, it is marked unschedulable and skipped until `retry_all`.
    """

    def __init__(self) -> None:
        self._groups: dict[ServiceVersion, _TaskGroup] = {}
        self._versions: dict[str, ServiceVersion] = {}
        self._unschedulable: set[ServiceVersion] = set()

    def add(self, task: Task) -> None:
        """Add or update a pending task."""
        version = (task.service_id, task.spec_version)
        group = self._groups.setdefault(version, _TaskGroup())
        tasks = group.preassigned if task.node_id else group.unassigned
        if task.id not in tasks:
            self.remove(task.id)
            self._groups[version] = group
            self._unschedulable.discard(version)
        tasks[task.id] = task
        self._versions[task.id] = version

    def remove(self, task_id: str) -> None:
        """Remove a task, if it is pending."""
        version = self._versions.pop(task_id, None)
        if version is None:
            return
        group = self._groups[version]
        group.preassigned.pop(task_id, None)
        group.unassigned.pop(task_id, None)
        if not group:
            del self._groups[version]
            self._unschedulable.discard(version)

    def task(self, task_id: str) -> Task | None:
        """Return the pending task with this id, if any."""
        version = self._versions.get(task_id)
        if version is None:
            return None
        group = self._groups[version]
        return group.unassigned.get(task_id) or group.preassigned.get(task_id)

    def any_task(self, version: ServiceVersion) -> Task | None:
        """Return any task of a version."""
        group = self._groups.get(version)
        return next(iter((group.unassigned or group.preassigned).values())) if group else None

    def any_unassigned(self, version: ServiceVersion) -> Task | None:
        """Return any task of a version that is not preassigned to a node."""
        group = self._groups.get(version)
        return None if group is None else next(iter(group.unassigned.values()), None)

    def preassigned(self, version: ServiceVersion) -> list[Task]:
        """Return the tasks of a version that are preassigned to a node."""
        group = self._groups.get(version)
        return [] if group is None else list(group.preassigned.values())

    def unassigned(self, version: ServiceVersion, limit: int | None = None) -> list[str]:
        """Return the ids of a version's unassigned tasks, oldest first."""
        group = self._groups.get(version)
        return [] if group is None else list(islice(group.unassigned, limit))

    def schedulable(self) -> list[ServiceVersion]:
        """Return the versions that are not marked unschedulable."""
        return [version for version in self._groups if version not in self._unschedulable]

    @property
    def has_schedulable(self) -> bool:
        """Return whether any version is not marked unschedulable."""
        return len(self._groups) > len(self._unschedulable)

    def mark_unschedulable(self, version: ServiceVersion) -> None:
        """Record that no suitable node exists for the tasks of a version."""
        if version in self._groups:
            self._unschedulable.add(version)

    def count_unschedulable(self) -> tuple[int, int]:
        """Return the number of unschedulable versions, and their total number of tasks."""
        groups = [self._groups[version] for version in self._unschedulable]
        return len(groups), sum(len(group.preassigned) + len(group.unassigned) for group in groups)

    @property
    def has_unschedulable(self) -> bool:
        """Return whether any version is marked unschedulable."""
        return bool(self._unschedulable)

    def retry_all(self) -> None:
        """Clear all unschedulable marks."""
        self._unschedulable.clear()
