"""Tasks that wait for a node, by service and spec version."""

from __future__ import annotations

from itertools import islice

from manager.core.objects.task import Task
from manager.core.scheduler.requirements import ServiceVersion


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

    A version for which no node was found is marked unplaceable, and skipped until `retry_all`.
    """

    def __init__(self) -> None:
        self._waiting: dict[ServiceVersion, _TaskGroup] = {}
        self._versions: dict[str, ServiceVersion] = {}
        self._unplaceable: set[ServiceVersion] = set()

    def add(self, task: Task) -> None:
        """Add or update a waiting task."""
        version = (task.service_id, task.spec_version)
        waiting = self._waiting.setdefault(version, _TaskGroup())
        tasks = waiting.preassigned if task.node_id else waiting.unassigned
        if task.id not in tasks:
            self.remove(task.id)
            self._waiting[version] = waiting
            self._unplaceable.discard(version)
        tasks[task.id] = task
        self._versions[task.id] = version

    def remove(self, task_id: str) -> None:
        """Remove a task, if it is pending."""
        version = self._versions.pop(task_id, None)
        if version is None:
            return
        waiting = self._waiting[version]
        waiting.preassigned.pop(task_id, None)
        waiting.unassigned.pop(task_id, None)
        if not waiting:
            del self._waiting[version]
            self._unplaceable.discard(version)

    def task(self, task_id: str) -> Task | None:
        """Return a waiting task."""
        version = self._versions.get(task_id)
        if version is None:
            return None
        waiting = self._waiting[version]
        return waiting.unassigned.get(task_id) or waiting.preassigned.get(task_id)

    def any_unassigned(self, version: ServiceVersion) -> Task | None:
        """Return any task of a version that is not preassigned to a node."""
        waiting = self._waiting.get(version)
        return None if waiting is None else next(iter(waiting.unassigned.values()), None)

    def preassigned(self, version: ServiceVersion) -> list[Task]:
        """Return the tasks of a version that are preassigned to a node."""
        waiting = self._waiting.get(version)
        return [] if waiting is None else list(waiting.preassigned.values())

    def unassigned(self, version: ServiceVersion, limit: int | None = None) -> list[str]:
        """Return the ids of a version's unassigned tasks, oldest first."""
        waiting = self._waiting.get(version)
        return [] if waiting is None else list(islice(waiting.unassigned, limit))

    def schedulable(self) -> list[ServiceVersion]:
        """Return the versions that are not marked unplaceable."""
        return [version for version in self._waiting if version not in self._unplaceable]

    @property
    def has_schedulable(self) -> bool:
        """Return whether any version is not marked unplaceable."""
        return len(self._waiting) > len(self._unplaceable)

    def mark_unplaceable(self, version: ServiceVersion) -> None:
        """Record that no node suits a version."""
        if version in self._waiting:
            self._unplaceable.add(version)

    def retry_all(self) -> None:
        """Clear all unplaceable marks."""
        self._unplaceable.clear()
