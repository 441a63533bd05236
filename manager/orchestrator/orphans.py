"""Mark tasks as ORPHANED when their node was removed, or has been down for 24 hours."""

from __future__ import annotations

from collections.abc import Callable

import structlog
from msgspec.structs import replace

from manager.loops.controller import NEVER, RETRY_S, isolate, run_controller
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from manager.state.core.tables import NODES, TASKS
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.node import Node
from manager.state.queries.downtimes import compute_running_ns, list_downtimes
from manager.state.queries.node_status import is_up
from manager.state.queries.targets import is_live_task
from manager.state.queries.task_state import apply_status
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.tasks import TaskState
from skep.process.clock import Clock
from skep.process.times import SECOND_NS, to_api_time

log = structlog.get_logger(__name__)

ORPHANED_MESSAGE = "task orphaned: its node is gone"
# How long a node may be down before its tasks are orphaned.
_DOWN_TIMEOUT_S = 24 * 3600.0
# A new leader waits at least this long, in case clock skew overstates how long a node was down.
_MIN_DOWN_TIMEOUT_S = 600.0


class OrphanLoop:
    """Orphans the tasks of down or removed nodes. `now_ns` returns the wall-clock time."""

    def __init__(self, store: ReplicatedStore, clock: Clock, now_ns: Callable[[], int]) -> None:
        self._store = store
        self._clock = clock
        self._now_ns = now_ns
        self._deadlines_s: dict[str, float] = {}

    async def run(self) -> None:
        """Orphan tasks until cancelled."""
        await run_controller(self, self._store, self._clock, WatchFilter(NODES))

    def resync(self, view: View) -> None:
        """Set a deadline for each node that is down or was removed.

        The time that a node has been down is counted from its last update, without the time
        for which the whole cluster was off.
        """
        self._deadlines_s, downtimes = {}, list_downtimes(view)
        for node in view.nodes:
            if _is_gone(node):
                down_ns = compute_running_ns(downtimes, node.meta.updated_ns, self._now_ns())
                down_s = down_ns / SECOND_NS
                self._set_deadline(node.id, max(_DOWN_TIMEOUT_S - down_s, _MIN_DOWN_TIMEOUT_S))
        for node_id in view.list_keys(TASKS, "node"):
            if node_id not in view.nodes and any(map(is_live_task, view.tasks.by(node=node_id))):
                self._set_deadline(node_id, 0)

    def on_event(self, event: StoreEvent) -> None:
        """Set or clear a node's deadline."""
        node: Node = event.object
        if event.action is Action.REMOVE:
            self._deadlines_s[node.id] = self._clock.now_s()
        elif not _is_gone(node):
            self._deadlines_s.pop(node.id, None)
        elif node.id not in self._deadlines_s:
            self._set_deadline(node.id, _DOWN_TIMEOUT_S)

    async def reconcile(self) -> float:
        """Orphan the tasks of nodes that were down for too long."""
        now_s = self._clock.now_s()
        for node_id in [down_id for down_id, at_s in self._deadlines_s.items() if at_s <= now_s]:
            del self._deadlines_s[node_id]
            with isolate("node", node_id, lambda failed_id: self._set_deadline(failed_id, RETRY_S)):
                if count := await self._store.update(_build_orphan_change(node_id)):
                    log.warning("tasks.orphaned", node_id=node_id, tasks=count)
        return min(self._deadlines_s.values(), default=NEVER) - now_s

    def _set_deadline(self, node_id: str, delay_s: float) -> None:
        self._deadlines_s[node_id] = self._clock.now_s() + delay_s


def _is_gone(node: Node) -> bool:
    return not is_up(node) and not node.is_serving


def _build_orphan_change(node_id: str) -> Callable[[Transaction], int]:
    """Return a change that orphans the tasks of a down or removed node, and returns the count."""

    def change(tx: Transaction) -> int:
        node = tx.nodes.get(node_id)
        if node is not None and not _is_gone(node):
            return 0
        lost_tasks = [task for task in tx.tasks.by(node=node_id) if is_live_task(task)]
        for task in lost_tasks:
            status = replace(
                task.status,
                Timestamp=to_api_time(tx.now_ns),
                State=TaskState.ORPHANED,
                Message=ORPHANED_MESSAGE,
            )
            tx.tasks.update(apply_status(task, status, tx.now_ns))
        return len(lost_tasks)

    return change
