"""The orchestrator loop: reconcile each service's tasks with its spec after relevant changes.

As in SwarmKit, a slot is one replica of a service, which a series of tasks fills over time. For a
global service, each node is a slot.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial

import structlog
from msgspec.structs import replace

from manager.loops.controller import RETRY_S, isolate, run_controller
from manager.loops.delay_queue import DelayQueue
from manager.orchestrator.claims.core.consumers import list_claim_services
from manager.orchestrator.core.actions import Action
from manager.orchestrator.core.apply_actions import apply_actions
from manager.orchestrator.core.dependencies import Dependents
from manager.orchestrator.core.draft import get_slot_key
from manager.orchestrator.core.omitted_slots import MAX_SLOTS_PER_PASS, SlotKey
from manager.orchestrator.core.premises import Premises, build_premises
from manager.orchestrator.core.reconcile import reconcile
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.core.slot_index import SlotIndex
from manager.orchestrator.core.slots import is_global
from manager.orchestrator.core.updater import is_updating
from manager.orchestrator.core.view import ServiceView
from manager.orchestrator.drain.core.lifecycle import are_members_forced, is_moving_tasks
from manager.orchestrator.service_views import (
    build_service_view,
    find_stable_service,
    get_service,
    is_scaled_to_zero,
    may_omit_slots,
    should_rebalance,
)
from manager.orchestrator.task_triggers import TaskTriggers
from manager.scheduler.core.partitions import PartitionedNodes
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action as StoreAction
from manager.state.core.query import View
from manager.state.core.tables import (
    ACCESS_SETTINGS,
    CLAIMS,
    CLUSTERS,
    NODES,
    SERVICES,
    TASKS,
    VOLUME_OPERATIONS,
)
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.access import AccessSettings
from manager.state.objects.claim import Claim
from manager.state.objects.cluster import Cluster
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import has_disk_fault, is_silent, is_temporarily_down, is_up
from manager.state.queries.replication import has_group
from manager.state.queries.targets import is_target
from manager.state.queries.task_groups import list_slot_tasks
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import Unavailable
from skep.api.ids import new_object_id
from skep.api.labels.table.services import REBALANCE
from skep.api.types.data.volume_operations import VolumeOperationKind
from skep.api.types.tasks import TaskState
from skep.process.clock import Clock
from skep.process.time_slice import TimeSlice, split_into_batches
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)

_Change = Callable[[Transaction], str]

_ACTIONS_PER_CHANGE = 100
_CHANGES_PER_COMMIT = 10
# A service with at most this many tasks and slots has no index: it is cheap to read in full.
_SMALL_SERVICE_SIZE = 50


class OrchestrateLoop:
    """The orchestrator: creates and stops tasks. `now_ns` returns the wall-clock time."""

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        now_ns: Callable[[], int],
        new_id: Callable[[], str] = new_object_id,
        get_partitioned_nodes: Callable[[], PartitionedNodes] = PartitionedNodes,
    ) -> None:
        self._get_partitioned_nodes = get_partitioned_nodes
        self._store = store
        self._clock = clock
        self._now_ns = now_ns
        self._new_id = new_id
        self._nodes: dict[str, Node] = {}
        self._reset()

    def _reset(self) -> None:
        self._queue = DelayQueue()
        self._triggers: TaskTriggers | None = None
        self._dependents = Dependents()
        self._indexes: dict[str, SlotIndex] = {}
        # The changes of each large plan that are not committed yet.
        self._backlogs: dict[str, list[_Change]] = {}
        self._changed_node_ids: set[str] = set()
        # The services that a change to any node may affect, and the services with tasks on a
        # draining node. Both sets are updated whenever a service is planned.
        self._node_dependent_ids: set[str] = set()
        self._data_dependent_ids: set[str] = set()
        self._draining_service_ids: set[str] = set()
        # The services that wait for another's update. They need not name it as a dependency.
        self._update_dependent_ids: set[str] = set()

    async def run(self) -> None:
        """Reconcile services until cancelled."""
        tables = SERVICES, TASKS, NODES, CLUSTERS, CLAIMS, ACCESS_SETTINGS, VOLUME_OPERATIONS
        await run_controller(self, self._store, self._clock, *(WatchFilter(t) for t in tables))

    def resync(self, view: View) -> None:
        """Reload the nodes; enqueue all services, including deleted services with tasks."""
        self._reset()
        self._nodes = {node.id: node for node in view.nodes}
        for service in view.services:
            self._dependents.track(service)
            self._queue.add(service.id)
        for service_id in view.list_keys(TASKS, "service"):
            self._queue.add(service_id)

    def on_event(self, event: StoreEvent) -> None:
        """Enqueue the services that a change may affect."""
        match event.object:
            case Task() as task:
                if task.service_id and task.one_off is None:
                    self._on_task_event(event, task)
            case Service() as service:
                self._dependents.track(service)
                self._enqueue((service.id, *self._dependents.find(service.spec.Name)))
                self._enqueue((*self._data_dependent_ids, *self._update_dependent_ids))
            case Node() as node:
                self._on_node_event(event.action, event.old, node)
            case Claim() as claim:  # moving or releasing a claim may have stopped its tasks
                self._enqueue_consumers([claim])
                self._enqueue(self._data_dependent_ids)
            case VolumeOperation(claim_ids=ids) as operation if _affects_tasks(operation):
                self._enqueue_consumers(filter(None, map(self._store.view().claims.get, ids)))
            case AccessSettings():  # a scope's set of nodes may have changed
                self._enqueue(self._node_dependent_ids)
            case Cluster() as cluster:
                old, policy = event.old, REBALANCE.read(cluster.spec.Labels)
                if (
                    old is None
                    or REBALANCE.read(old.spec.Labels) != policy
                    or old.compatibility_level != cluster.compatibility_level
                ):
                    self.resync(self._store.view())

    async def reconcile(self) -> float:
        """Reconcile the services that are due."""
        self._enqueue_node_dependent_services()
        changes: list[_Change] = []
        planned_ids: list[str] = []
        time_slice = TimeSlice(now_s=self._clock.now_s)
        for service_id in self._queue.iter_due(self._clock.now_s()):
            with isolate("service", service_id, self._retry):
                changes += self._take_changes(service_id)
                planned_ids.append(service_id)
            if time_slice.is_over():
                break
        self._triggers = None  # release its reference to an old version of the store
        if changes:
            await self._commit(changes, planned_ids)
        return self._queue.delay_s(self._clock.now_s())

    async def _commit(self, changes: list[_Change], service_ids: list[str]) -> None:
        """Commit the changes. If that fails, plan and commit each service separately."""
        try:
            await self._apply(changes)
        except Unavailable:
            raise
        except Exception:  # not logged here: the faulty service fails again below, and is logged
            for service_id in service_ids:
                self._forget(service_id)  # its index has not seen the changes that were committed
                with isolate("service", service_id, self._retry):
                    view = build_service_view(self._store.view(), service_id, self._nodes)
                    await self._apply(self._plan(view, self._clock.now_s()))

    async def _apply(self, changes: list[_Change]) -> None:
        """Commit the changes, and plan again for each service whose plan was outdated."""
        for service_id in filter(None, await self._store.batch(changes)):
            self._forget(service_id)
            self._queue.add(service_id)

    def _retry(self, service_id: str) -> None:
        self._forget(service_id)
        self._queue.add(service_id, self._clock.now_s() + RETRY_S)

    def _forget(self, service_id: str) -> None:
        self._indexes.pop(service_id, None)
        self._backlogs.pop(service_id, None)

    def _take_changes(self, service_id: str) -> list[_Change]:
        """Return a service's next batch of changes. Large plans are interleaved for fairness."""
        if (changes := self._backlogs.pop(service_id, None)) is not None:
            self._queue.add(service_id)  # it may have changed since it was planned
        elif is_scaled_to_zero(self._store.view(), service_id):
            self._data_dependent_ids.discard(service_id)
            self._update_dependent_ids.discard(service_id)
            self._forget(service_id)
            return []
        else:
            started_s = self._clock.now_s()
            view = self._build_view(service_id)
            changes = [] if view is None else self._plan(view, started_s)
        if len(changes) > _CHANGES_PER_COMMIT:
            self._backlogs[service_id] = changes[_CHANGES_PER_COMMIT:]
            self._queue.add(service_id)
        return changes[:_CHANGES_PER_COMMIT]

    def _build_view(self, service_id: str) -> ServiceView | None:
        """Return the input of a service's plan; None if its index is not fully refreshed yet."""
        view = self._store.view()
        service = get_service(view, service_id)
        if not self._is_large(view, service) or not may_omit_slots(view, service):
            self._indexes.pop(service_id, None)
            return build_service_view(view, service_id, self._nodes)
        index, stable = self._indexes.get(service_id), find_stable_service(view, service)
        is_rebalanced = stable is None and should_rebalance(view, service)
        if index is None or not index.is_valid_for(service, stable, is_rebalanced=is_rebalanced):
            keys = map(get_slot_key, view.tasks.by(service=service_id))
            index = SlotIndex(service, keys, stable, is_rebalanced=is_rebalanced)
            self._indexes[service_id] = index
            if is_global(service):
                index.changed.update(self._nodes)
                self._node_dependent_ids.add(service_id)
        load = partial(self._load_slot, service_id)
        omitted = index.refresh(service, self._nodes, load, self._now_ns())
        if omitted is None:
            self._queue.add(service_id)
            return None
        return build_service_view(view, service_id, self._nodes, omitted)

    def _load_slot(self, service_id: str, key: SlotKey) -> list[Task]:
        return list_slot_tasks(self._store.view().tasks, service_id, key)

    def _is_large(self, view: View, service: Service) -> bool:
        size = view.tasks.count(service=service.id)
        if not service.is_removed:
            size = max(size, len(self._nodes) if is_global(service) else get_replicas(service.spec))
        return size > _SMALL_SERVICE_SIZE

    def _plan(self, view: ServiceView, started_s: float) -> list[_Change]:
        """Plan a service's changes. `started_s` is when work on it began, for the cooldown."""
        service_id = view.service.id
        self._track_nodes(view)
        self._data_dependent_ids.discard(service_id)
        if view.waits_for_data:
            self._data_dependent_ids.add(service_id)
        self._update_dependent_ids.discard(service_id)
        if view.waits_for_update or view.waits_for_rollout:
            self._update_dependent_ids.add(service_id)
        stored = self._store.view().services.get(service_id)
        if stored is None and not view.tasks and view.omitted is None:
            return []
        now_ns = self._now_ns()
        if partitioned_nodes := self._get_partitioned_nodes():
            view = replace(view, partitioned_nodes=partitioned_nodes)
        plan = reconcile(view, now_ns, self._new_id)
        now_s = self._clock.now_s()
        self._queue.cool_down(service_id, started_s, now_s)
        if plan.wake_ns:
            self._queue.add(service_id, now_s + max(plan.wake_ns - now_ns, 0) / SECOND_NS)
        if not plan.actions:
            return []
        log.debug("service.reconciled", service_id=service_id, actions=len(plan.actions))
        premises = build_premises(self._store.view(), view, plan.actions)
        # A group's plan changes its members, so a second part would count as outdated.
        size = len(plan.actions) if premises.members else _ACTIONS_PER_CHANGE
        return [partial(_apply_plan, premises, a) for a in split_into_batches(plan.actions, size)]

    def _track_nodes(self, view: ServiceView) -> None:
        """Record which node changes must trigger a service's reconciliation.

        A task stays assigned to a down node for as long as no other node can take it.
        """
        service = view.service
        nodes = [(task, self._nodes.get(task.node_id)) for task in view.tasks]
        is_stranded = any(
            (
                is_temporarily_down(node)
                or is_silent(node)
                or (node is not None and has_disk_fault(node))
            )
            and task.desired_state <= TaskState.COMPLETE
            for task, node in nodes
        )
        self._node_dependent_ids.discard(service.id)
        self._draining_service_ids.discard(service.id)
        if service.is_removed:
            return
        is_replacing = any(
            t.replaced_task_id for t, _ in nodes if t.desired_state is TaskState.READY
        )
        is_waiting = is_stranded or is_replacing or view.unmet_dependencies or is_updating(service)
        if is_waiting or view.should_rebalance or is_global(service) or has_group(service):
            self._node_dependent_ids.add(service.id)
        if any(is_moving_tasks(node) for _, node in nodes):
            self._draining_service_ids.add(service.id)

    def _enqueue(self, service_ids: Iterable[str]) -> None:
        for service_id in service_ids:
            self._queue.add(service_id)

    def _enqueue_consumers(self, claims: Iterable[Claim]) -> None:
        for claim in claims:
            for service in list_claim_services(self._store.view(), claim):
                self._queue.add(service.id)

    def _on_task_event(self, event: StoreEvent, task: Task) -> None:
        service_id = task.service_id
        index = self._indexes.get(service_id)
        is_routine_change = (
            index is not None
            and index.record_task_change(event.old, task)
            and not index.is_updating
        )
        if index is not None and len(index.changed) == MAX_SLOTS_PER_PASS:
            self._queue.add(service_id)  # refresh now, so that the next real change is not delayed
        if self._update_dependent_ids:
            self._enqueue(self._update_dependent_ids)
        if self._dependents:
            if _may_unblock_dependents(event.old, task):
                self._enqueue(self._dependents.find(task.service_name))
            if service_id in self._dependents:
                self._queue.add(service_id)
        is_being_drained = service_id in self._draining_service_ids
        if is_routine_change and not is_being_drained:
            return
        if self._triggers is None or self._triggers.version != self._store.version:
            self._triggers = TaskTriggers(self._store.view())
        if self._triggers.is_relevant(event, is_being_drained=is_being_drained):
            self._queue.add(service_id)

    def _on_node_event(self, action: StoreAction, old: Node | None, node: Node) -> None:
        if action is StoreAction.REMOVE:
            self._nodes.pop(node.id, None)
        else:
            self._nodes[node.id] = node
        if action is StoreAction.UPDATE and old is not None and is_equivalent_for_tasks(old, node):
            if old.status.State != node.status.State:
                self._changed_node_ids.add(node.id)
            return
        self._changed_node_ids.add(node.id)
        for task in self._store.view().tasks.by(node=node.id):
            if task.service_id:
                self._queue.add(task.service_id)
            if task.status.Replication is not None:  # a lost node's claim no longer counts
                self._enqueue(self._dependents.find(task.service_name))
            if (index := self._indexes.get(task.service_id)) is not None:
                index.changed.add(get_slot_key(task))

    def _enqueue_node_dependent_services(self) -> None:
        """If any node has changed, enqueue the services whose plans depend on the set of nodes."""
        node_ids, self._changed_node_ids = self._changed_node_ids, set()
        for service_id in sorted(self._node_dependent_ids) if node_ids else ():
            self._queue.add(service_id)
            index = self._indexes.get(service_id)
            if index is not None and is_global(get_service(self._store.view(), service_id)):
                index.changed |= node_ids


def is_equivalent_for_tasks(old: Node, new: Node) -> bool:
    """Return whether a node change, such as reconnecting to a new leader, affects no tasks."""
    return (
        is_up(old) is is_up(new)
        and has_disk_fault(old) is has_disk_fault(new)
        and old.is_serving is new.is_serving
        and old.is_silent is new.is_silent
        and old.spec == new.spec
        and is_moving_tasks(old) is is_moving_tasks(new)
        and are_members_forced(old) is are_members_forced(new)
        and old.role is new.role
        and old.description == new.description
    )


def _affects_tasks(operation: VolumeOperation) -> bool:
    """Return whether an operation has stopped its tasks, or may need a switchover to do so."""
    return operation.holds_claims or operation.kind is VolumeOperationKind.MOVE


def _may_unblock_dependents(old: Task | None, task: Task) -> bool:
    """Return whether a task has just become healthy or complete, or has changed its role."""
    if old is not None and old.status.Replication != task.status.Replication:
        return True
    is_complete = task.status.State is TaskState.COMPLETE
    was_complete = old is not None and old.status.State is TaskState.COMPLETE
    return (is_target(task), is_complete) != (old is not None and is_target(old), was_complete)


def _apply_plan(premises: Premises, actions: Sequence[Action], tx: Transaction) -> str:
    """Apply a part of a plan; return the service's id instead if the plan is outdated."""
    if not premises.hold(tx):
        return premises.service_id
    apply_actions(tx, actions)
    return ""
