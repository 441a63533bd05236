"""Advance canary and blue-green rollouts through their steps; abort them if canary tasks fail."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import structlog
from msgspec.structs import replace

from api.errors import Unavailable
from manager.access.core.placement import restrict_nodes
from manager.core.dispatcher.network_members import is_target
from manager.core.objects.rollout import Rollout
from manager.core.objects.task import Task
from manager.core.orchestrator.defaults import update_policy
from manager.core.orchestrator.draft import get_slot_key
from manager.core.orchestrator.enforcer import CONSTRAINTS_NOT_MET
from manager.core.orchestrator.replicated import get_replicas
from manager.core.rollout.changes import describe, split_canary_and_stable, store_rollout
from manager.core.rollout.failures import find_failed_tasks
from manager.core.rollout.machine import TaskCounts, advance, desired_canaries
from manager.core.rollout.nodes import list_rollout_nodes
from manager.core.store.apply import StoreEvent
from manager.core.store.query import View
from manager.core.store.tables import NODES, ROLLOUTS, SERVICES, TASKS
from manager.core.store.watch import WatchFilter
from manager.gateway.core.reports import GatewayReports
from manager.loops.controller import NEVER, run_controller
from manager.store.replicated_store import ReplicatedStore
from process.clock import Clock

log = structlog.get_logger(__name__)

_RETRY_S = 5.0
_NS_PER_S = 1e9


class RolloutLoop:
    """Drives each rollout's state machine. `now_ns` returns the wall-clock time."""

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        now_ns: Callable[[], int],
        reports: GatewayReports,
    ) -> None:
        self._store = store
        self._clock = clock
        self._now_ns = now_ns
        self._reports = reports
        self._active_service_ids: dict[str, None] = {}

    async def run(self) -> None:
        """Advance rollouts until cancelled."""
        filters = (
            WatchFilter(ROLLOUTS),
            WatchFilter(SERVICES),
            WatchFilter(TASKS),
            WatchFilter(NODES),
        )
        await run_controller(self, self._store, self._clock, *filters)

    def resync(self, view: View) -> None:
        """Find the rollouts in progress."""
        self._active_service_ids = {
            rollout.id: None for rollout in view.rollouts if not rollout.is_finished
        }

    def on_event(self, event: StoreEvent) -> None:
        """Resync after a rollout has changed. Other events only wake the loop."""
        if isinstance(event.object, Rollout):
            self.resync(self._store.view())

    async def reconcile(self) -> float:
        """Advance each rollout as far as possible."""
        delay_s = NEVER
        for service_id in self._active_service_ids:
            try:
                delay_s = min(delay_s, await self._advance(service_id))
            except Unavailable:
                raise
            except Exception:  # one rollout must not stop the others
                log.exception("rollout.failed", service_id=service_id)
                delay_s = min(delay_s, _RETRY_S)
        return delay_s

    async def _advance(self, service_id: str) -> float:
        """Take one rollout's next step if it is due; return the seconds until the next check."""
        view = self._store.view()
        rollout = view.rollouts.get(service_id)
        if rollout is None or rollout.is_finished or service_id not in view.services:
            return NEVER
        now_ns = self._now_ns()
        request_verdict = self._reports.evaluate_step(view, rollout, now_ns)
        advanced, due_ns = advance(
            rollout, replace(count_tasks(view, rollout), requests=request_verdict), now_ns
        )
        if advanced is rollout:
            return max(due_ns - now_ns, 0) / _NS_PER_S if due_ns else NEVER
        log.info("rollout.changed", service_id=service_id, state=describe(advanced))
        await self._store.update(partial(store_rollout, rollout=advanced))
        return 0.0


def count_tasks(view: View, rollout: Rollout) -> TaskCounts:
    """Count a rollout's replicas and ready canary tasks; report a failure if too many failed.

    The update policy's MaxFailureRatio sets how many may fail; by default, none.
    """
    service = view.services.require(rollout.id)
    canary_tasks, _ = split_canary_and_stable(view, service)
    failed = find_failed_tasks(canary_tasks, rollout.attempt_started_ns)
    replicas, ready = get_replicas(service.spec), sum(map(is_target, canary_tasks))
    if rollout.is_global:
        node_ids = {
            node.id
            for node in list_rollout_nodes(service, restrict_nodes(view, service, view.nodes))
        }
        replicas = len(node_ids)
        ready = len(node_ids & {task.node_id for task in canary_tasks if is_target(task)})
        # A task that was stopped by the constraint enforcer does not count as a failure.
        failed = [task for task in failed if task.status.Err != CONSTRAINTS_NOT_MET]
    ratio = update_policy(service.spec, is_rollback=False).max_failure_ratio
    exceeds_failure_ratio = len({get_slot_key(task) for task in failed}) > ratio * desired_canaries(
        rollout, replicas
    )
    return TaskCounts(
        replicas=replicas,
        ready=ready,
        failure=_describe_failure(min(failed, key=lambda task: task.ended_ns))
        if exceeds_failure_ratio
        else "",
    )


def _describe_failure(task: Task) -> str:
    return f"{task.name} failed: {task.status.Err or task.status.Message}"
