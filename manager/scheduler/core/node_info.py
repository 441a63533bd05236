"""The scheduler's view of a node: free resources, tasks, and recent failures."""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

from manager.scheduler.core.requirements import HostPort, Requirements, ServiceVersion
from manager.scheduler.core.resources import AvailableResources
from manager.state.objects.interner import Interner
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from skep.api.types.resources import GenericResource
from skep.api.types.tasks import TaskState
from skep.process.times import MINUTE_NS

FAILURE_WINDOW_NS = 5 * MINUTE_NS
MAX_FAILURES = 5
"""If this many tasks of a service fail on a node within the window, the node is chosen last."""

_MAX_RECORDED_FAILURES = 20
"""Failures remembered per service and node."""


class NodeInfo:
    """The scheduler's record of one node. `order` is its sequence number, used to break ties.

    `active` and `by_service` count only the tasks that should run. A task that is shutting down is
    not counted, but holds its resources and ports until it has ended.
    """

    __slots__ = (
        "_failures",
        "_tasks",
        "active",
        "by_service",
        "free",
        "node",
        "order",
        "plugins",
        "ports",
    )

    def __init__(self, node: Node, order: int) -> None:
        self.order = order
        self.by_service: dict[str, int] = {}
        self.active = 0
        self._tasks: dict[str, _TaskRecord] = {}
        self._failures: dict[ServiceVersion, list[int]] = {}
        self.node = node
        self._compute_resources()

    def replace(self, node: Node) -> None:
        """Replace the node object. Its tasks are kept."""
        has_same_description = node.description == self.node.description
        self.node = node
        if not has_same_description:
            self._compute_resources()

    def _compute_resources(self) -> None:
        node = self.node
        self.free = AvailableResources(node.description.Resources)
        self.ports: dict[HostPort, int] = {}
        self.plugins = frozenset(
            (plugin.Type, plugin.Name) for plugin in node.description.Engine.Plugins
        )
        for record in self._tasks.values():
            self.free.reclaim(record.requirements.reservation, record.generic_resources)
            self._count_ports(record.requirements, 1)

    def assign(self, task_id: str, requirements: Requirements) -> list[GenericResource]:
        """Add a newly placed task; return its generic resources."""
        generic_resources = self.free.claim(requirements.reservation)
        self._add_record(task_id, _build_record(requirements, generic_resources, is_active=True))
        return generic_resources

    def assign_in_place(
        self,
        task_id: str,
        requirements: Requirements,
        old_id: str,
        fits: Callable[[NodeInfo], bool],
    ) -> list[GenericResource] | None:
        """Add a task that takes over the resources of the task `old_id`.

        Return its generic resources, or None if it would not fit even without the old task.
        """
        old = self._tasks.get(old_id)
        if old is None:
            return None
        self.remove(old_id)
        generic_resources = self.assign(task_id, requirements) if fits(self) else None
        self.free.reclaim(old.requirements.reservation, old.generic_resources)
        self._add_record(old_id, old)
        return generic_resources

    def has_task(self, task: Task, requirements: Requirements) -> bool:
        """Return whether the task is already recorded, and its record is up to date."""
        record = self._tasks.get(task.id)
        return (
            record is not None
            and record.requirements is requirements
            and record.is_active is (task.desired_state <= TaskState.COMPLETE)
            and record.generic_resources == task.generic_resources
        )

    def add(self, task: Task, requirements: Requirements) -> None:
        """Add or update a task."""
        self.remove(task.id)
        self.free.reclaim(requirements.reservation, task.generic_resources)
        is_active = task.desired_state <= TaskState.COMPLETE
        record = _build_record(requirements, task.generic_resources, is_active=is_active)
        self._add_record(task.id, record)

    def remove(self, task_id: str) -> Requirements | None:
        """Remove a task and return its requirements, or None if it is not on this node."""
        record = self._tasks.pop(task_id, None)
        if record is None:
            return None
        self.free.release(record.requirements.reservation, record.generic_resources)
        self._count_ports(record.requirements, -1)
        if record.is_active:
            self._count_active(record.requirements.service_id, -1)
        if any(resource.NamedResourceSpec for resource in record.generic_resources):
            # Recompute, since the task's replacement may hold the same named resources.
            self._compute_resources()
        return record.requirements

    def record_failure(self, version: ServiceVersion, now_ns: int) -> None:
        """Record the failure of a task."""
        times_ns = self._failures.setdefault(version, [])
        times_ns.append(now_ns)
        del times_ns[:-_MAX_RECORDED_FAILURES]

    def recent_failures(self, version: ServiceVersion, now_ns: int) -> int:
        """Return the number of recent failures, or 0 if there are fewer than `MAX_FAILURES`."""
        if not self._failures or version not in self._failures:
            return 0
        recent = [
            time_ns for time_ns in self._failures[version] if time_ns > now_ns - FAILURE_WINDOW_NS
        ]
        if not recent:
            del self._failures[version]
        return len(recent) if len(recent) >= MAX_FAILURES else 0

    def has_failed(self, version: ServiceVersion) -> bool:
        """Return whether the service has recorded failures on this node, even expired ones."""
        return version in self._failures

    def is_stopping(self, task_id: str) -> bool:
        """Return whether a task should no longer run, but still holds its resources."""
        record = self._tasks.get(task_id)
        return record is not None and not record.is_active

    def task_ids(self) -> list[str]:
        """Return the ids of the tasks that hold resources on this node."""
        return list(self._tasks)

    def _add_record(self, task_id: str, record: _TaskRecord) -> None:
        self._tasks[task_id] = record
        self._count_ports(record.requirements, 1)
        if record.is_active:
            self._count_active(record.requirements.service_id, 1)

    def _count_active(self, service_id: str, delta: int) -> None:
        self.active += delta
        count = self.by_service.get(service_id, 0) + delta
        if count:
            self.by_service[service_id] = count
        else:
            del self.by_service[service_id]

    def _count_ports(self, requirements: Requirements, delta: int) -> None:
        for port in requirements.ports:
            count = self.ports.get(port, 0) + delta
            if count:
                self.ports[port] = count
            else:
                del self.ports[port]


class _TaskRecord(Struct, frozen=True, gc=False):
    """A task on a node: its requirements, its generic resources, and whether it should run."""

    requirements: Requirements
    generic_resources: list[GenericResource]
    is_active: bool


_records: Interner[_TaskRecord] = Interner()


def _build_record(
    requirements: Requirements, generic_resources: list[GenericResource], *, is_active: bool
) -> _TaskRecord:
    """Return a task record, interned unless the task has generic resources."""
    record = _TaskRecord(requirements, generic_resources, is_active)
    return record if generic_resources else _records.intern((id(requirements), is_active), record)
