"""Keep each service's tasks sorted and counted, so that a request visits only changed tasks.

The store's memoization (`View.get_memo`) is too coarse for this purpose: a change to one task
invalidates the cached values of its whole service.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Callable, Collection, Iterable
from typing import Final

from msgspec import Struct

from manager.state.core.query import View
from manager.state.core.state import empty_state
from manager.state.core.table_types import T, Table
from manager.state.core.tables import NODES, SERVICES, TASKS
from manager.state.objects.service import Service
from manager.tasks.core.index_entry import (
    TaskEntry,
    build_entry,
    get_node_inputs,
    get_recency_key,
    get_service_inputs,
)
from skep.api.types.monitoring.summaries import TaskSelection


class IndexedTasks:
    """The tasks of one service. `problems` is sorted newest first, the other lists by slot."""

    def __init__(self) -> None:
        self.all: list[TaskEntry] = []
        self.current: list[TaskEntry] = []
        self.problems: list[TaskEntry] = []
        self.running_count = self.desired_count = self.restart_count = 0
        self.reserved_nano_cpus = self.reserved_memory_bytes = 0
        self._running_error_count = 0
        # Maps each slot to (task count, steady task count). A steady task needs no attention.
        self._slots: dict[int, tuple[int, int]] = {}
        self._unsteady_slots: set[int] = set()
        self._restarted_ids: set[str] = set()

    def select(self, selection: TaskSelection) -> list[TaskEntry]:
        """Return the task list for a selection."""
        if selection is TaskSelection.ALL:
            return self.all
        return self.current if selection is TaskSelection.CURRENT else self.problems

    def count_slots(self) -> SlotCounts:
        """Return the counts of a replicated service's steady and unsteady slots."""
        unsteady = tuple(self._unsteady_slots)
        return SlotCounts(
            len(self._slots) - len(unsteady),
            unsteady,
            self._running_error_count > 0,
            tuple(self._restarted_ids),
        )

    def add(self, entry: TaskEntry) -> None:
        """Add a task."""
        insort(self.all, entry)
        if entry.is_current:
            insort(self.current, entry)
        if entry.has_problem:
            insort(self.problems, entry, key=get_recency_key)
        if entry.has_recent_crashes:
            self._restarted_ids.add(entry.id)
        self._count(entry, 1)

    def remove(self, entry: TaskEntry) -> None:
        """Remove a task that was added."""
        del self.all[bisect_left(self.all, entry)]
        if entry.is_current:
            del self.current[bisect_left(self.current, entry)]
        if entry.has_problem:
            position = bisect_left(self.problems, get_recency_key(entry), key=get_recency_key)
            del self.problems[position]
        self._restarted_ids.discard(entry.id)
        self._count(entry, -1)

    def _count(self, entry: TaskEntry, sign: int) -> None:
        self.running_count += sign * entry.is_running
        self.desired_count += sign * entry.is_desired
        self.restart_count += sign * entry.restarts
        self.reserved_nano_cpus += sign * entry.reservation.NanoCPUs
        self.reserved_memory_bytes += sign * entry.reservation.MemoryBytes
        self._running_error_count += sign * entry.has_running_error
        total, steady = self._slots.pop(entry.slot, (0, 0))
        total, steady = total + sign, steady + sign * entry.is_steady
        if total:
            self._slots[entry.slot] = total, steady
        if total and not steady:
            self._unsteady_slots.add(entry.slot)
        else:
            self._unsteady_slots.discard(entry.slot)


_NO_TASKS: Final = IndexedTasks()


class TaskIndex:
    """An index of all tasks by service. It is up to date once `refresh_stale` returns False."""

    def __init__(self) -> None:
        self._view = View(empty_state())
        self._entries: dict[str, TaskEntry] = {}
        self._services: dict[str, IndexedTasks] = {}
        self._stale_ids: set[str] = set()

    def get(self, service_id: str) -> IndexedTasks:
        """Return a service's tasks."""
        return self._services.get(service_id, _NO_TASKS)

    def regroup(self, task_ids: Iterable[str]) -> TaskIndex:
        """Return a read-only index that contains only the given tasks."""
        subset = TaskIndex()
        for entry in filter(None, map(self._entries.get, task_ids)):
            subset._add(entry)
        return subset

    def count_tasks(self, services: Iterable[Service]) -> tuple[int, int]:
        """Return the running and desired task counts. For a job, desired equals running."""
        running = desired = 0
        for service in services:
            tasks, replicated = self.get(service.id), service.spec.Mode.Replicated
            running += tasks.running_count
            if replicated is not None:
                desired += replicated.Replicas or 0
            else:
                desired += tasks.desired_count if service.job is None else tasks.running_count
        return running, desired

    def count_tasks_without_surplus(self, services: Iterable[Service]) -> tuple[int, int]:
        """Like `count_tasks`, but ignore surplus tasks, which could mask a shortfall elsewhere."""
        counts = [self.count_tasks([service]) for service in services]
        return sum(map(min, counts)), sum(desired for _, desired in counts)

    def count_slots(self, services: Iterable[Service]) -> dict[str, SlotCounts]:
        """Return the slot counts of the replicated services, keyed by service id."""
        return {s.id: self.get(s.id).count_slots() for s in services if s.spec.Mode.Replicated}

    def switch_view(self, view: View) -> None:
        """Switch to `view` and mark changed entries as stale, even if a refresh is in progress."""
        previous, self._view = self._view, view.unfiltered
        self._stale_ids.update(view.list_changed_ids(TASKS, previous))
        if len(previous.tasks):  # otherwise all tasks are marked already
            self._mark_dependents(previous, NODES, get_node_inputs)
            self._mark_dependents(previous, SERVICES, get_service_inputs)

    def refresh_stale(self, count: int) -> bool:
        """Update up to `count` stale entries, and return whether any remain."""
        for _ in range(min(count, len(self._stale_ids))):
            self._update(self._stale_ids.pop())
        if not self._stale_ids:
            self._stale_ids.clear()  # shrink the hash table, which `pop` would otherwise scan
        return bool(self._stale_ids)

    def _mark_dependents(
        self, previous: View, table: Table[T], get_inputs: Callable[[T | None], object]
    ) -> None:
        view = self._view
        old, new = previous.rows(table), view.rows(table)
        for id_ in view.list_changed_ids(table, previous):
            if get_inputs(old.get(id_)) != get_inputs(new.get(id_)):
                self._stale_ids.update(view.tasks.list_ids(**{table.kind: id_}))

    def _update(self, task_id: str) -> None:
        if (old := self._entries.pop(task_id, None)) is not None:
            tasks = self._services[old.service_id]
            tasks.remove(old)
            if not tasks.all:
                del self._services[old.service_id]
        view = self._view
        task = view.tasks.get(task_id)
        if task is None or task.one_off or (service := view.services.get(task.service_id)) is None:
            return
        self._add(build_entry(task, service, view.nodes.get(task.node_id)))

    def _add(self, entry: TaskEntry) -> None:
        self._entries[entry.id] = entry
        if entry.service_id not in self._services:
            self._services[entry.service_id] = IndexedTasks()
        self._services[entry.service_id].add(entry)


class SlotCounts(Struct, frozen=True):
    """The slot counts of a replicated service, which let status reports skip steady slots.

    A slot is *steady* if it has a task that needs no attention: see `is_steady`.
    `restarted_ids` are the tasks for which `has_recent_crashes` holds.
    """

    steady_count: int
    unsteady_slots: Collection[int]
    has_running_errors: bool
    restarted_ids: Collection[str] = ()
