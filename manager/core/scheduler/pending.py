"""Tasks that wait for a node, by service and spec version."""

from __future__ import annotations

from itertools import islice

from manager.core.objects.task import Task
from manager.core.scheduler.requirements import ServiceVersion


class _Waiting:
    """Tasks of one version by id: those bound to a node, and those free to run anywhere."""

    __slots__ = ("bound", "free")

    def __init__(self) -> None:
        self.bound: dict[str, Task] = {}
        self.free: dict[str, Task] = {}

    def __bool__(self) -> bool:
        return bool(self.bound or self.free)


class PendingTasks:
    """Waiting tasks.

    After a failed search, a version counts as unplaceable until something changes.
    """

    def __init__(self) -> None:
        self._waiting: dict[ServiceVersion, _Waiting] = {}
        self._versions: dict[str, ServiceVersion] = {}
        self._unplaceable: set[ServiceVersion] = set()

    def add(self, task: Task) -> None:
        """Add or update a waiting task."""
        version = (task.service_id, task.spec_version)
        waiting = self._waiting.setdefault(version, _Waiting())
        tasks = waiting.bound if task.node_id else waiting.free
        if task.id not in tasks:
            self.remove(task.id)
            self._waiting[version] = waiting
            self._unplaceable.discard(version)
        tasks[task.id] = task
        self._versions[task.id] = version

    def remove(self, task_id: str) -> None:
        """Remove a task, if it waits."""
        version = self._versions.pop(task_id, None)
        if version is None:
            return
        waiting = self._waiting[version]
        waiting.bound.pop(task_id, None)
        waiting.free.pop(task_id, None)
        if not waiting:
            del self._waiting[version]
            self._unplaceable.discard(version)

    def task(self, task_id: str) -> Task | None:
        """Return a waiting task."""
        version = self._versions.get(task_id)
        if version is None:
            return None
        waiting = self._waiting[version]
        return waiting.free.get(task_id) or waiting.bound.get(task_id)

    def any_free(self, version: ServiceVersion) -> Task | None:
        """Return any task of a version that is not bound to a node."""
        waiting = self._waiting.get(version)
        return None if waiting is None else next(iter(waiting.free.values()), None)

    def bound(self, version: ServiceVersion) -> list[Task]:
        """Return the tasks of a version that are bound to a node."""
        waiting = self._waiting.get(version)
        return [] if waiting is None else list(waiting.bound.values())

    def free(self, version: ServiceVersion, limit: int | None = None) -> list[str]:
        """Return unbound tasks of a version, those that have waited longest first."""
        waiting = self._waiting.get(version)
        return [] if waiting is None else list(islice(waiting.free, limit))

    def schedulable(self) -> list[ServiceVersion]:
        """Return the versions worth a search."""
        return [version for version in self._waiting if version not in self._unplaceable]

    @property
    def has_schedulable(self) -> bool:
        """Return whether any version is worth a search."""
        return len(self._waiting) > len(self._unplaceable)

    def mark_unplaceable(self, version: ServiceVersion) -> None:
        """Record that no node suits a version."""
        if version in self._waiting:
            self._unplaceable.add(version)

    def retry_all(self) -> None:
        """Make all versions worth a search again."""
        self._unplaceable.clear()
