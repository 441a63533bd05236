"""Stop and delete one-off tasks (`skep run`) whose client, node or service is gone.

A client holds a lease on its task, and renews it for as long as the client runs.
"""

from __future__ import annotations

from functools import partial

import structlog

from manager.loops.controller import NEVER, isolate, run_controller
from manager.runs.core.one_off import clean_up, has_lost_owner
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import TASKS
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.task import Task
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.cluster.runs import LEASE_S
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

# One-off tasks are few, so checking them all costs less than watching nodes and services.
_INTERVAL_S = 1.0


class OneOffLoop:
    """Tracks the leases of one-off tasks, and stops or deletes the tasks as needed."""

    def __init__(self, store: ReplicatedStore, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._remaining_s: dict[str, float] = {}
        self._last_check_s = clock.now_s()

    async def run(self) -> None:
        """Clean up until cancelled."""
        one_offs = WatchFilter(TASKS, where=lambda task: task.one_off is not None)
        await run_controller(self, self._store, self._clock, one_offs)

    def renew(self, task_id: str) -> None:
        """Renew a task's lease."""
        self._remaining_s[task_id] = LEASE_S

    def resync(self, view: View) -> None:
        """Renew every task's lease, since its client may have waited for a leader."""
        for service_id in view.list_keys(TASKS, "one_off"):
            for task_id in view.tasks.list_ids(one_off=service_id):
                self.renew(task_id)

    def on_event(self, event: StoreEvent) -> None:
        """Give a new task its first lease."""
        self._remaining_s.setdefault(event.object.id, LEASE_S)

    async def reconcile(self) -> float:
        """Count down each task's lease, and stop or delete the task if needed."""
        now_s = self._clock.now_s()
        # Cap the elapsed time, because a stalled leader could not accept renewals.
        elapsed_s, self._last_check_s = min(now_s - self._last_check_s, 2 * _INTERVAL_S), now_s
        for task_id in list(self._remaining_s):
            self._remaining_s[task_id] -= elapsed_s
            with isolate("task", task_id):
                await self._check(task_id)
        return _INTERVAL_S if self._remaining_s else NEVER

    async def _check(self, task_id: str) -> None:
        view = self._store.view()
        task = view.tasks.get(task_id)
        if task is None:
            del self._remaining_s[task_id]
            return
        is_abandoned = has_lost_owner(view, task, has_lease=self._remaining_s[task_id] > 0)
        cleaned = clean_up(view, task, is_abandoned=is_abandoned)
        if cleaned != task:
            log.info("one_off.cleaned_up", task=task.name, is_abandoned=is_abandoned)
            await self._store.update(partial(_apply_cleanup, task, cleaned))


def _apply_cleanup(original: Task, cleaned: Task | None, tx: Transaction) -> None:
    """Update or delete a task, unless it changed concurrently; it is then checked again."""
    if tx.tasks.get(original.id) != original:
        return
    if cleaned is None:
        tx.tasks.remove(original.id)
    else:
        tx.tasks.update(cleaned)
