"""Enforce placement constraints: stop the tasks on a node that no longer satisfies them."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import structlog

from manager.loops.controller import isolate, run_controller
from manager.loops.delay_queue import DelayQueue
from manager.orchestrator.core.actions import RejectTask
from manager.orchestrator.core.apply_actions import apply_action
from manager.orchestrator.core.enforcer import CONSTRAINTS_NOT_MET, enforce_constraints
from manager.orchestrator.core.exclusive_jobs import is_exclusive_job, is_open_attempt
from manager.orchestrator.loop import is_equivalent_for_tasks
from manager.overload.core.cluster_size import get_reconnect_grace_s
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import NODES
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.service import Service
from manager.state.queries.node_status import is_schedulable
from manager.state.queries.rollouts import active_rollout
from manager.state.replicated_store import ReplicatedStore
from skep.process.clock import Clock
from skep.process.time_slice import TimeSlice

log = structlog.get_logger(__name__)

# A new leader checks all tasks. Throttle that check so that it does not delay reconnecting agents.
_UNTHROTTLED_TASKS = 5000
_TASKS_PER_S = 5000


class ConstraintEnforcerLoop:
    """The constraint enforcer: checks tasks when their node changes."""

    def __init__(self, store: ReplicatedStore, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._queue = DelayQueue()
        # Nodes whose check is postponed until they are schedulable again.
        self._postponed_ids: set[str] = set()

    async def run(self) -> None:
        """Enforce constraints until cancelled."""
        await run_controller(self, self._store, self._clock, WatchFilter(NODES))

    def resync(self, view: View) -> None:
        """Enqueue all nodes, most recently changed first. Large clusters are throttled."""
        tasks, throttled_count = view.tasks, -_UNTHROTTLED_TASKS
        start_s = self._clock.now_s() + get_reconnect_grace_s(len(view.nodes))
        for node in sorted(view.nodes.scan(), key=lambda node: (-node.meta.updated_ns, node.id)):
            self._queue.add(
                node.id, start_s + throttled_count / _TASKS_PER_S if throttled_count > 0 else 0
            )
            throttled_count += tasks.count(node=node.id)

    def on_event(self, event: StoreEvent) -> None:
        """Enqueue a node that was down, or whose spec, role or description has changed."""
        node, old = event.object, event.old
        if node.id in self._postponed_ids or (old and not is_equivalent_for_tasks(old, node)):
            self._queue.add(node.id)

    async def reconcile(self) -> float:
        """Shut down the tasks on the enqueued nodes that no longer satisfy their constraints."""
        view, node_ids = self._store.view(), []
        time_slice = TimeSlice(now_s=self._clock.now_s)
        for node_id in self._queue.iter_due(self._clock.now_s()):
            self._postponed_ids.discard(node_id)
            if _plan_rejections(view, node_id):
                node_ids.append(node_id)
            if (node := view.nodes.get(node_id)) is not None and not is_schedulable(node):
                self._postponed_ids.add(node_id)
            if time_slice.is_over():
                break
        if node_ids:
            counts = await self._store.batch(map(_build_enforce_change, node_ids))
            self._postponed_ids.update(node_ids)  # recheck: a node may be UNKNOWN by the commit
            for node_id, count in zip(node_ids, counts, strict=True):
                if count:
                    log.info("node.no_longer_fits", node_id=node_id, tasks=count)
        return self._queue.delay_s(self._clock.now_s())


def _plan_rejections(state: View | Transaction, node_id: str) -> list[RejectTask]:
    node = state.nodes.get(node_id)
    if node is not None and is_schedulable(node):
        with isolate("node", node_id):
            tasks = state.tasks.by(node=node_id)
            rejections = enforce_constraints(node, tasks, partial(_get_constraining_service, state))
            return [rejection for rejection in rejections if not _may_finish(state, rejection)]
    return []


def _may_finish(state: View | Transaction, rejection: RejectTask) -> bool:
    """Return whether a misplaced task is an exclusive job's attempt.

    A rejection would record its end while it still runs, and so let the next attempt start.
    """
    task = state.tasks.require(rejection.task_id)
    if rejection.reason != CONSTRAINTS_NOT_MET or not is_open_attempt(task):
        return False
    service = state.services.get(task.service_id)
    return service is not None and is_exclusive_job(state, service)


def _get_constraining_service(state: View | Transaction, service_id: str) -> Service | None:
    """Return the service whose constraints apply to its tasks.

    Returns None during a global service's rollout, where each task's own constraints apply.
    """
    rollout = active_rollout(state, service_id)
    return None if rollout is not None and rollout.is_global else state.services.get(service_id)


def _build_enforce_change(node_id: str) -> Callable[[Transaction], int]:
    """Return a change that stops a node's misplaced tasks, and returns their number."""

    def change(tx: Transaction) -> int:
        actions = _plan_rejections(tx, node_id)
        for action in actions:
            apply_action(tx, action)
        return len(actions)

    return change
