"""Advance canary and blue-green rollouts through their steps; abort them if canary tasks fail."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import structlog
from msgspec.structs import replace

from manager.loops.controller import NEVER, run_controller
from manager.loops.delay_queue import DelayQueue
from manager.orchestrator.core.canaries import list_rollout_nodes
from manager.orchestrator.core.defaults import update_policy
from manager.orchestrator.core.dirty import get_side_key
from manager.orchestrator.core.failures import ReleaseContext, record_slots
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.core.rollout_order import find_rollout_limit
from manager.orchestrator.loop import is_equivalent_for_tasks
from manager.releases.evidence import ReleaseEvidence
from manager.releases.judge import judge
from manager.releases.policies import CANARY
from manager.rollouts.analysis.core.connections import ConnectionReports
from manager.rollouts.analysis.core.outcomes import combine_verdicts
from manager.rollouts.analysis.core.reports import GatewayReports
from manager.rollouts.core.changes import split_canary_and_stable, store_rollout
from manager.rollouts.core.machine import TaskCounts, advance, has_step_elapsed
from manager.rollouts.core.outages import list_locked_out_canaries
from manager.rollouts.core.release import find_blocker
from manager.rollouts.routing_waits import OverlayConfirmations, RoutingWaits
from manager.scheduler.core.scopes import restrict_nodes
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from manager.state.core.tables import ACCESS_SETTINGS, NODES, ROLLOUTS, SERVICES, TASKS
from manager.state.core.watch import WatchFilter
from manager.state.objects.node import Node
from manager.state.objects.rollout import Rollout
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.rollouts import describe, desired_canaries
from manager.state.queries.targets import is_target
from manager.state.queries.task_groups import group_tasks, select_slots
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import Unavailable
from skep.api.labels.table.services import DEPENDS_ON
from skep.api.types.tasks import Placement, TaskState
from skep.process.clock import Clock
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)

_RETRY_S = 5.0


class RolloutLoop:
    """Drives each rollout's state machine. `now_ns` returns the wall-clock time."""

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        now_ns: Callable[[], int],
        reports: GatewayReports,
        connections: ConnectionReports,
        confirmations: OverlayConfirmations,
    ) -> None:
        self._store = store
        self._clock = clock
        self._now_ns = now_ns
        self._reports = reports
        self._connections = connections
        self._routing = RoutingWaits(clock, confirmations)
        self._active_service_ids: dict[str, None] = {}
        self._queue = DelayQueue()

    async def run(self) -> None:
        """Advance rollouts until cancelled."""
        tables = ROLLOUTS, SERVICES, TASKS, NODES, ACCESS_SETTINGS
        try:
            await run_controller(self, self._store, self._clock, *(WatchFilter(t) for t in tables))
        finally:
            await self._routing.close()

    def resync(self, view: View) -> None:
        """Find the rollouts in progress."""
        self._active_service_ids = {
            rollout.id: None for rollout in view.rollouts if not rollout.is_finished
        }
        for service_id in self._active_service_ids:
            self._queue.add(service_id)

    def on_event(self, event: StoreEvent) -> None:
        """Enqueue the rollouts that a change may affect."""
        match event.object:
            case Task(service_id=service_id) as task:
                if service_id in self._active_service_ids and _may_change_counts(event, task):
                    self._queue.add(service_id)
            case Service(id=service_id) as service:
                if service_id in self._active_service_ids:
                    self._queue.add(service_id)
                if event.old is not None and event.old.update_status != service.update_status:
                    self._enqueue_clients()
            case Rollout(id=service_id) as rollout:
                if rollout.is_finished or event.action is Action.REMOVE:
                    self._active_service_ids.pop(service_id, None)
                    self._routing.discard(service_id)
                else:
                    self._active_service_ids[service_id] = None
                    self._queue.add(service_id)
            case Node() if _is_irrelevant_node_update(event):
                pass
            case _:
                for service_id in self._active_service_ids:
                    self._queue.add(service_id)

    def _enqueue_clients(self) -> None:
        """Enqueue the rollouts that may follow another service's update."""
        for service in filter(None, map(self._store.view().services.get, self._active_service_ids)):
            if DEPENDS_ON.is_set(service.spec.Labels):
                self._queue.add(service.id)

    async def reconcile(self) -> float:
        """Advance the rollouts that are due."""
        for service_id in self._queue.pop_due(self._clock.now_s()):
            try:
                delay_s = await self._advance(service_id)
            except Unavailable:
                raise
            except Exception:  # one rollout must not stop the others
                log.exception("rollout.failed", service_id=service_id)
                delay_s = _RETRY_S
            self._queue.add(service_id, self._clock.now_s() + delay_s)
        return self._queue.delay_s(self._clock.now_s())

    async def _advance(self, service_id: str) -> float:
        """Take one rollout's next step if it is due; return the seconds until the next check."""
        view = self._store.view()
        rollout = view.rollouts.get(service_id)
        if rollout is None or rollout.is_finished or service_id not in view.services:
            return NEVER
        now_ns, started_s = self._now_ns(), self._clock.now_s()
        request_verdict = combine_verdicts(
            [
                self._connections.evaluate_step(rollout),
                self._reports.evaluate_step(view, rollout, now_ns),
            ]
        )
        # A step of no duration begins and ends in one call.
        may_end = rollout.steps[rollout.step].hold_ns == 0 or has_step_elapsed(rollout, now_ns)
        blocker = find_blocker(view, rollout, now_ns) if may_end else ""
        counts = count_tasks(view, rollout, now_ns)
        limit = find_rollout_limit(view, view.services.require(service_id), rollout)
        counts = replace(counts, requests=request_verdict, blocker=blocker, limit=limit)
        counts = replace(counts, is_routing_pending=self._routing.is_pending(rollout, counts))
        advanced, due_ns = advance(rollout, counts, now_ns)
        self._queue.cool_down(service_id, started_s, self._clock.now_s())
        if advanced is rollout:
            return max(due_ns - now_ns, 0) / SECOND_NS if due_ns else NEVER
        log.info("rollout.changed", service_id=service_id, state=describe(advanced))
        await self._store.update(partial(store_rollout, rollout=advanced))
        return 0.0


def _may_change_counts(event: StoreEvent, task: Task) -> bool:
    """Return whether a task's change may matter to `count_tasks`; startup transitions do not."""
    return event.action is not Action.UPDATE or task.status.State >= TaskState.RUNNING


def _is_irrelevant_node_update(event: StoreEvent) -> bool:
    """Return whether a node update, such as a re-registration, cannot affect the task counts."""
    old = event.old if event.action is Action.UPDATE else None
    return old is not None and is_equivalent_for_tasks(old, event.object)


def count_tasks(view: View, rollout: Rollout, now_ns: int) -> TaskCounts:
    """Count a rollout's replicas and ready canary tasks, and judge the canary's failures."""
    service = view.services.require(rollout.id)
    if rollout.is_global:
        canary_tasks, _ = split_canary_and_stable(view, service)
        node_ids = {
            node.id
            for node in list_rollout_nodes(service, restrict_nodes(view, service, view.nodes))
        }
        replicas = len(node_ids)
        ready = len(node_ids & {task.node_id for task in canary_tasks if is_target(task)})
    else:
        replicas, ready = get_replicas(service.spec), _count_ready_canaries(view, service)
    failure = _find_failure(view, service, rollout, replicas, now_ns)
    return TaskCounts(replicas=replicas, ready=ready, failure=failure)


def _find_failure(
    view: View, service: Service, rollout: Rollout, replicas: int, now_ns: int
) -> str:
    failing = select_slots(view, service.id, _has_failed_since, rollout.attempt_started_ns)
    canaries, _ = split_canary_and_stable(view, service, failing)
    locked_out = list_locked_out_canaries(view, service) if canaries else []
    context = ReleaseContext(
        since_ns=rollout.attempt_started_ns, locked_out_ids={task.id for task in locked_out}
    )
    evidence = ReleaseEvidence(
        now_ns=now_ns,
        slot_count=desired_canaries(rollout, replicas),
        max_failure_ratio=update_policy(service.spec, is_rollback=False).max_failure_ratio,
        slots=record_slots(canaries, context, now_ns),
    )
    failure = judge(evidence, CANARY).failure
    return "" if failure is None else f"{failure.task} failed: {failure.error}"


def _has_failed_since(task: Task, since_ns: int) -> bool:
    return task.status.State in (TaskState.FAILED, TaskState.REJECTED) and task.ended_ns >= since_ns


def _count_ready_canaries(view: View, service: Service) -> int:
    placement = service.spec.TaskTemplate.Placement
    with group_tasks(view, service.id, _get_target_key, placement) as groups:
        counts = {task_ids[0]: len(task_ids) for task_ids in groups.values()}
    samples, _ = split_canary_and_stable(view, service, map(view.tasks.require, counts))
    return sum(counts[task.id] for task in samples)


def _get_target_key(task: Task, placement: Placement | None) -> tuple[object, ...] | None:
    return get_side_key(task, placement) if is_target(task) else None
