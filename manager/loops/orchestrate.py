"""The orchestrator loop: reconcile each service's tasks with its spec after relevant changes.

As in SwarmKit, a slot is one replica of a service, which a series of tasks fills over time. For a
global service, each node is a slot.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

import structlog

from api.change_mode import is_reloadable
from api.errors import Unavailable
from api.ids import new_object_id
from api.types.services import UpdateState
from api.types.tasks import LEASE_ENDING, TaskState
from manager.core.dependencies import LABEL as DEPENDS_ON_LABEL
from manager.core.dispatcher.network_members import is_target
from manager.core.objects.access import AccessSettings
from manager.core.objects.claim import Claim
from manager.core.objects.cluster import Cluster
from manager.core.objects.node import Node
from manager.core.objects.service import Service
from manager.core.objects.task import Task
from manager.core.orchestrator.actions import Action
from manager.core.orchestrator.apply_actions import apply_action
from manager.core.orchestrator.reconcile import reconcile
from manager.core.orchestrator.view import is_temporarily_down
from manager.core.store.apply import StoreEvent
from manager.core.store.command import Action as StoreAction
from manager.core.store.query import View
from manager.core.store.tables import (
    ACCESS_SETTINGS,
    CLAIMS,
    CLUSTERS,
    NODES,
    SERVICES,
    TASKS,
    slot_key,
)
from manager.core.store.transaction import Transaction
from manager.core.store.watch import WatchFilter
from manager.drain.core.lifecycle import is_moving_tasks
from manager.loops.controller import run_controller
from manager.loops.delay_queue import DelayQueue
from manager.loops.isolation import RETRY_S, isolate
from manager.loops.service_views import (
    build_service_view,
    default_rebalance_policy,
    get_abort_time_ns,
    should_rebalance,
)
from manager.secrets.reload.core.progress import get_ready_ns
from manager.store.replicated_store import ReplicatedStore
from process.clock import Clock

log = structlog.get_logger(__name__)

# Maximum number of actions per transaction, and per call of `reconcile`.
_CHUNK_SIZE = 100
_MAX_ACTIONS = 1000
_NS_PER_S = 1e9
_FINISHED_STATES = frozenset({UpdateState.COMPLETED.value, UpdateState.ROLLBACK_COMPLETED.value})


class OrchestrateLoop:
    """The orchestrator: creates and stops tasks. `now_ns` returns the wall-clock time."""

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        now_ns: Callable[[], int],
        new_id: Callable[[], str] = new_object_id,
    ) -> None:
        self._store = store
        self._clock = clock
        self._now_ns = now_ns
        self._new_id = new_id
        self._queue = DelayQueue()
        self._nodes: dict[str, Node] = {}
        self._draining_node_ids: set[str] = set()
        self._have_nodes_changed = False
        self._updating_cache_version = -1
        self._updating_cache: dict[str, bool] = {}
        # The ids of the services that depend on other services (see `DEPENDS_ON_LABEL`).
        self._dependents: set[str] = set()

    async def run(self) -> None:
        """Reconcile services until cancelled."""
        filters = (
            WatchFilter(SERVICES),
            WatchFilter(TASKS),
            WatchFilter(NODES),
            WatchFilter(CLUSTERS),
            WatchFilter(CLAIMS),
            WatchFilter(ACCESS_SETTINGS),
        )
        await run_controller(self, self._store, self._clock, *filters)

    def resync(self, view: View) -> None:
        """Reload the nodes; enqueue all services, including deleted services with tasks."""
        self._queue = DelayQueue()
        self._nodes = {node.id: node for node in view.nodes}
        self._draining_node_ids = {node.id for node in view.nodes if is_moving_tasks(node)}
        self._dependents = set()
        for service in view.services:
            self._on_service_event(service)
        for task in view.tasks:
            if task.service_id:
                self._queue.add(task.service_id)

    def on_event(self, event: StoreEvent) -> None:
        """Enqueue the services that a change may affect."""
        match event.object:
            case Service() as service:
                self._on_service_event(service)
            case Task() as task:
                self._on_task_event(event, task)
            case Node() as node:
                self._on_node_event(event.action, event.old, node)
            case Claim() as claim:  # moving or releasing it may have emptied its slot
                for service in self._store.view().services.by(name=claim.service_name):
                    self._queue.add(service.id)
            case AccessSettings():  # a scope may have other nodes now
                self._have_nodes_changed = True
            case Cluster() as cluster:
                policy = default_rebalance_policy(cluster)
                if event.old is None or default_rebalance_policy(event.old) != policy:
                    self.resync(self._store.view())

    async def reconcile(self) -> float:
        """Reconcile the services that are due."""
        if self._have_nodes_changed:
            self._have_nodes_changed = False
            self._enqueue_node_dependent_services()
        changes: list[Callable[[Transaction], None]] = []
        planned_ids: list[str] = []
        due = self._queue.pop_due(self._clock.now_s())
        for position, service_id in enumerate(due):
            with isolate("service", service_id, self._retry):
                changes += self._plan(service_id)
                planned_ids.append(service_id)
            if len(changes) * _CHUNK_SIZE >= _MAX_ACTIONS:
                for remaining_id in due[position + 1 :]:
                    self._queue.add(remaining_id)
                break
        if changes:
            await self._commit(changes, planned_ids)
        return self._queue.delay_s(self._clock.now_s())

    async def _commit(
        self, changes: list[Callable[[Transaction], None]], service_ids: list[str]
    ) -> None:
        """Commit the changes. If that fails, plan and commit each service separately."""
        try:
            await self._store.batch(changes)
        except Unavailable:
            raise
        except Exception:  # the faulty service fails again, and is logged then
            for service_id in service_ids:
                with isolate("service", service_id, self._retry):
                    await self._store.batch(self._plan(service_id))

    def _retry(self, service_id: str) -> None:
        self._queue.add(service_id, self._clock.now_s() + RETRY_S)

    def _plan(self, service_id: str) -> Iterable[Callable[[Transaction], None]]:
        """Return the changes that are due for a service."""
        started_s = self._clock.now_s()
        view = self._store.view()
        stored, service_view = (
            view.services.get(service_id),
            build_service_view(view, service_id, self._nodes),
        )
        if stored is None and not service_view.tasks:
            return []
        now_ns = self._now_ns()
        plan = reconcile(service_view, now_ns, self._new_id)
        now_s = self._clock.now_s()
        self._queue.cool_down(service_id, started_s, now_s)
        if plan.wake_ns:
            self._queue.add(service_id, now_s + max(plan.wake_ns - now_ns, 0) / _NS_PER_S)
        if plan.actions:
            log.debug("service.reconciled", service_id=service_id, actions=len(plan.actions))
        return [_build_actions_change(service_id, stored, chunk) for chunk in _chunks(plan.actions)]

    def _is_relevant(self, action: StoreAction, old: Task | None, task: Task) -> bool:
        """Return whether a task's change may require work on its service.

        Most do not: they are intermediate states of a starting task, or this loop's own writes.
        """
        if action is StoreAction.REMOVE:
            return self._is_service_removed(task)
        if task.reload is not None and old is not None and _has_reload_result(old, task):
            return True
        state = task.status.State
        has_new_state = state is not (TaskState.NEW if old is None else old.status.State)
        has_new_error = old is not None and task.status.Err != old.status.Err
        if (has_new_error or has_new_state) and self._is_being_drained(task.service_id):
            return True
        if task.status.Message == LEASE_ENDING or task.ending_task_id:
            return True
        if has_new_error and state <= TaskState.ASSIGNED and self._is_updating(task.service_id):
            return True  # the update may have become blocked, or unblocked
        return has_new_state and self._is_new_state_relevant(task)

    def _is_new_state_relevant(self, task: Task) -> bool:
        state = task.status.State
        if state > TaskState.RUNNING:
            return task.desired_state <= TaskState.COMPLETE or self._has_waiting_successor(task)
        if state is TaskState.ASSIGNED and task.desired_state is TaskState.READY:
            return self._must_wait_for_predecessor(task)
        if state is not TaskState.RUNNING:
            return False
        if task.job_iteration is not None and is_reloadable(task.service_labels):
            return True  # a secret may have been rotated while the task was starting
        return self._is_updating(task.service_id) or self._has_running_predecessor(task)

    def _is_being_drained(self, service_id: str) -> bool:
        """Return whether a service may have tasks that wait for their turn to leave a node."""
        return any(
            self._store.view().tasks.count(service=service_id, node=node_id)
            for node_id in self._draining_node_ids
        )

    def _has_running_predecessor(self, task: Task) -> bool:
        """Return whether an older task in the slot is kept running until this task is up.

        This is the case with `--update-order start-first`. The update that created this task may
        already have finished.
        """
        return any(
            other.id != task.id and other.desired_state is TaskState.RUNNING
            for other in self._tasks_in_slot(task)
        )

    def _is_service_removed(self, task: Task) -> bool:
        """Return whether this may have been the last task of a service that is being removed."""
        service = self._store.view().services.get(task.service_id)
        return service is not None and service.is_removed

    def _has_waiting_successor(self, task: Task) -> bool:
        """Return whether a READY task in the same slot is waiting for this task to stop."""
        return any(other.desired_state is TaskState.READY for other in self._tasks_in_slot(task))

    def _must_wait_for_predecessor(self, task: Task) -> bool:
        """Return whether an older task in the slot has yet to stop before this task may start.

        The service is then reconciled, since there is no need to wait for a task on a down node.
        """
        return any(
            other.desired_state > TaskState.COMPLETE and other.status.State <= TaskState.RUNNING
            for other in self._tasks_in_slot(task)
        )

    def _tasks_in_slot(self, task: Task) -> list[Task]:
        tasks = self._store.view().tasks
        if task.slot:
            return tasks.by(slot=slot_key(task.service_id, task.slot))
        return tasks.by(service=task.service_id, node=task.node_id)

    def _is_updating(self, service_id: str) -> bool:
        """Return whether a service is being updated or rebalanced; cached per store version."""
        view = self._store.view()
        if view.version != self._updating_cache_version:
            self._updating_cache_version, self._updating_cache = view.version, {}
        is_updating = self._updating_cache.get(service_id)
        if is_updating is None:
            is_updating = self._updating_cache[service_id] = _is_updating(
                view, view.services.get(service_id)
            )
        return is_updating

    def _on_service_event(self, service: Service) -> None:
        """Enqueue a service, and every service that depends on another service."""
        if DEPENDS_ON_LABEL in service.spec.Labels:
            self._dependents.add(service.id)
        else:
            self._dependents.discard(service.id)
        for service_id in (service.id, *self._dependents):
            self._queue.add(service_id)

    def _on_task_event(self, event: StoreEvent, task: Task) -> None:
        if self._dependents and _may_unblock_dependents(event.old, task):
            for service_id in self._dependents:
                self._queue.add(service_id)
        if task.service_id in self._dependents or (
            task.service_id and self._is_relevant(event.action, event.old, task)
        ):
            self._queue.add(task.service_id)

    def _on_node_event(self, action: StoreAction, old: Node | None, node: Node) -> None:
        if action is StoreAction.REMOVE:
            self._nodes.pop(node.id, None)
        else:
            self._nodes[node.id] = node
        self._draining_node_ids.discard(node.id)
        if is_moving_tasks(self._nodes.get(node.id)):
            self._draining_node_ids.add(node.id)
        if (
            action is StoreAction.UPDATE
            and old is not None
            and is_equivalent_for_placement(old, node)
        ):
            return
        self._have_nodes_changed = True
        for task in self._store.view().tasks.by(node=node.id):
            if task.service_id:
                self._queue.add(task.service_id)

    def _enqueue_node_dependent_services(self) -> None:
        """Enqueue global and rebalanced services, and services with tasks on a down node.

        A task stays assigned to a down node for as long as no other node can take it.
        """
        view = self._store.view()
        for node in filter(is_temporarily_down, self._nodes.values()):
            for task in view.tasks.by(node=node.id):
                if task.service_id and task.desired_state <= TaskState.COMPLETE:
                    self._queue.add(task.service_id)
        for service in view.services:
            mode = service.spec.Mode
            is_global = mode.Global is not None or mode.GlobalJob is not None
            if is_global or should_rebalance(view, service):
                self._queue.add(service.id)


def is_equivalent_for_placement(old: Node, new: Node) -> bool:
    """Return whether two versions of a node are equivalent for task placement."""
    return (
        old.status.State == new.status.State
        and old.spec == new.spec
        and is_moving_tasks(old) is is_moving_tasks(new)
        and old.role is new.role
        and old.description == new.description
    )


def _has_reload_result(old: Task, task: Task) -> bool:
    """Return whether a task's reload has just succeeded or failed."""
    return old.reload != task.reload and bool(get_ready_ns(task))


def _may_unblock_dependents(old: Task | None, task: Task) -> bool:
    """Return whether a task has just become healthy or complete."""
    is_complete = task.status.State is TaskState.COMPLETE
    was_complete = old is not None and old.status.State is TaskState.COMPLETE
    return (is_target(task), is_complete) != (old is not None and is_target(old), was_complete)


def _is_updating(view: View, service: Service | None) -> bool:
    if service is None:
        return False
    status = service.update_status
    if status is not None and status.State not in _FINISHED_STATES and not status.CompletedAt:
        return True
    return bool(get_abort_time_ns(view, service)) or should_rebalance(view, service)


def _chunks(actions: list[Action]) -> Iterator[list[Action]]:
    for start in range(0, len(actions), _CHUNK_SIZE):
        yield actions[start : start + _CHUNK_SIZE]


def _build_actions_change(
    service_id: str, planned_service: Service | None, actions: list[Action]
) -> Callable[[Transaction], None]:
    """Return a change that carries out these actions if the service is unchanged."""

    def change(tx: Transaction) -> None:
        if _is_unchanged(planned_service, tx.services.get(service_id)):
            for action in actions:
                apply_action(tx, action)

    return change


def _is_unchanged(planned_service: Service | None, service: Service | None) -> bool:
    if planned_service is None or service is None:
        return planned_service is service
    return (
        planned_service.is_removed is service.is_removed
        and planned_service.spec_version == service.spec_version
        and planned_service.spec == service.spec
    )
