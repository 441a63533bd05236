"""The task reaper: delete the terminated tasks of removed services, and old task history.

`--task-history-limit` sets how many terminated tasks are kept for each replica.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from api.types.tasks import TaskState
from manager.core.objects.cluster import Cluster
from manager.core.objects.service import Service
from manager.core.objects.task import Task
from manager.core.orchestrator.actions import DeleteTask
from manager.core.orchestrator.apply_actions import apply_action
from manager.core.orchestrator.reaper import reap
from manager.core.store.apply import StoreEvent
from manager.core.store.command import Action
from manager.core.store.query import View
from manager.core.store.tables import CLUSTERS, SERVICES, TASKS
from manager.core.store.transaction import Transaction
from manager.core.store.watch import WatchFilter
from manager.loops.controller import run_controller
from manager.loops.delay_queue import DelayQueue
from manager.loops.isolation import RETRY_S, isolate
from manager.loops.service_views import build_service_view
from manager.store.replicated_store import ReplicatedStore
from process.clock import Clock

# Deletion is not urgent, so terminated tasks are batched for this long.
_DELAY_S = 0.1
_CHUNK_SIZE = 100


class ReapLoop:
    """Deletes terminated tasks in batches."""

    def __init__(self, store: ReplicatedStore, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._queue = DelayQueue()

    async def run(self) -> None:
        """Delete tasks until cancelled."""
        filters = WatchFilter(TASKS), WatchFilter(SERVICES), WatchFilter(CLUSTERS)
        await run_controller(self, self._store, self._clock, *filters)

    def resync(self, view: View) -> None:
        """Enqueue all services that have tasks."""
        self._queue = DelayQueue()
        for task in view.tasks:
            self._queue.add(task.service_id)

    def on_event(self, event: StoreEvent) -> None:
        """Enqueue the services that may have tasks to delete."""
        match event.object:
            case Task() as task:
                if event.action is not Action.REMOVE and _may_be_deletable(event.old, task):
                    self._enqueue(task.service_id)
            case Service(id=service_id) if event.action is not Action.CREATE:
                self._enqueue(service_id)
            case Cluster() as cluster:
                if event.old is None or event.old.spec.Orchestration != cluster.spec.Orchestration:
                    self.resync(self._store.view())

    async def reconcile(self) -> float:
        """Delete the tasks that are due."""
        for service_id in self._queue.pop_due(self._clock.now_s()):
            with isolate("service", service_id, self._retry):
                await self._reap(service_id)
        return self._queue.delay_s(self._clock.now_s())

    async def _reap(self, service_id: str) -> None:
        started_s = self._clock.now_s()
        actions = reap(build_service_view(self._store.view(), service_id, {}))
        self._queue.cool_down(service_id, started_s, self._clock.now_s())
        if actions:
            await self._store.batch(map(_build_delete_change, _chunks(actions)))

    def _retry(self, service_id: str) -> None:
        self._queue.add(service_id, self._clock.now_s() + RETRY_S)

    def _enqueue(self, service_id: str) -> None:
        self._queue.add(service_id, self._clock.now_s() + _DELAY_S)


def _may_be_deletable(old: Task | None, task: Task) -> bool:
    """Return whether a change may allow a task to be deleted."""
    if old is None:
        return False
    has_ended = task.status.State > TaskState.RUNNING >= old.status.State
    return has_ended or task.desired_state is not old.desired_state


def _chunks(actions: list[DeleteTask]) -> Iterator[list[DeleteTask]]:
    for start in range(0, len(actions), _CHUNK_SIZE):
        yield actions[start : start + _CHUNK_SIZE]


def _build_delete_change(actions: list[DeleteTask]) -> Callable[[Transaction], None]:
    """Return a change that deletes tasks. No recheck is needed: a task never restarts."""

    def change(tx: Transaction) -> None:
        for action in actions:
            apply_action(tx, action)

    return change
