"""The scheduler loop: assign pending tasks to nodes, or record why no node is suitable."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, islice

import structlog
from msgspec.structs import replace

from manager.inventory.core.locations import find_task_namesake_nodes, list_data_nodes
from manager.loops.controller import NEVER, run_controller
from manager.scheduler.core.constraint import is_met
from manager.scheduler.core.partitions import PartitionedNodes
from manager.scheduler.core.place import (
    ASSIGNED_MESSAGE,
    CONFIRMED_MESSAGE,
    NO_NODE,
    Assignment,
    Decision,
    Unschedulable,
)
from manager.scheduler.core.pull_retries import find_image_nodes, find_imageless_nodes
from manager.scheduler.core.recheck import DecisionValidator
from manager.scheduler.core.scheduler import Scheduler, holds_same_resources
from manager.scheduler.core.scopes import get_task_constraints
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from manager.state.core.tables import (
    ACCESS_SETTINGS,
    CLAIMS,
    NODES,
    TASKS,
    VOLUME_OPERATIONS,
    VOLUMES,
    slot_key,
)
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.access import AccessSettings
from manager.state.objects.claim import Claim
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from manager.state.objects.volume import Volume
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.mounts import list_cluster_mounts
from manager.state.queries.scopes import get_access_policy
from manager.state.replicated_store import ReplicatedStore
from manager.volumes.core import placement as volume_placement
from skep.api.types.tasks import TaskState, TaskStatus
from skep.process.clock import Clock
from skep.process.time_slice import TimeSlice, split_into_batches
from skep.process.times import to_api_time

log = structlog.get_logger(__name__)

_CHUNK_SIZE = 100
# The decisions for small services are committed together, up to about this number.
_DECISIONS_PER_COMMIT = 400
# Any node change triggers a retry of the unschedulable tasks, which is costly in a large cluster.
# Retries are therefore spaced by this time per node or task visited; very short pauses are skipped.
_RETRY_PAUSE_PER_STEP_S = 20e-6
_MIN_RETRY_PAUSE_S = 0.01
_MAX_RETRY_PAUSE_S = 10.0
# Poll while any node is partitioned from its networks: tunnel health is not in the store, so no
# event reports a recovery.
_PARTITION_POLL_INTERVAL_S = 1.0


@dataclass(frozen=True, slots=True, kw_only=True)
class ClaimHooks:
    """Hooks that keep a task on the node with its data, implemented in `orchestrator/claims/`.

    A claim records which node holds the data in a task's local volumes.

    may_apply:  returns whether a task can have a claim at all.
    pin:        returns the pending task pinned to the node that has its data, or to `NO_NODE`.
    reserve:    claims the assigned node for a task; returns None if its data is on another node.
    explain:    rewrites the reason why a task is pending in terms of its data.
    """

    may_apply: Callable[[View, Task], bool]
    pin: Callable[[View, Task], Task]
    reserve: Callable[[Transaction, Task], Task | None]
    explain: Callable[[Transaction, Task, str], str]


class ScheduleLoop:
    """Feeds store events to the scheduler and commits its decisions. `now_ns` is the wall clock."""

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        now_ns: Callable[[], int],
        claims: ClaimHooks,
        get_partitioned_nodes: Callable[[], PartitionedNodes] = PartitionedNodes,
        is_local_digest: Callable[[str], bool] = lambda _: False,
    ) -> None:
        self._is_local_digest = is_local_digest
        self._claims = claims
        self._get_partitioned_nodes = get_partitioned_nodes
        self._store = store
        self._clock = clock
        self._logged_errors: dict[str, str] = {}
        self._now_ns = now_ns
        self._scheduler = Scheduler()
        self._decision_batches: Iterator[list[Decision]] = iter(())
        self._objects_to_load: Iterator[Node | Task] | None = None
        self._has_more_batches = False
        self._next_retry_s = 0.0
        # Maps each pending task that may have a claim to its pinned node, or to "" if it has none.
        self._pins: dict[str, str] = {}
        self._may_have_stale_pins = False

    async def run(self) -> None:
        """Schedule until cancelled."""
        tables = NODES, TASKS, CLAIMS, VOLUMES, ACCESS_SETTINGS, VOLUME_OPERATIONS
        await run_controller(self, self._store, self._clock, *(WatchFilter(t) for t in tables))

    def resync(self, view: View) -> None:
        """Reset the scheduler. `reconcile` reads all nodes and tasks before it schedules."""
        self._scheduler = create_scheduler(self._store.view, self._is_local_digest)
        self._decision_batches = iter(())
        self._objects_to_load = chain(view.nodes, view.tasks.scan())

    def on_event(self, event: StoreEvent) -> None:
        """Update the scheduler's cache of nodes and tasks."""
        is_deleted = event.action is Action.REMOVE
        self._may_have_stale_pins |= bool(self._pins) and _may_invalidate_pins(event)
        is_operation = isinstance(event.object, VolumeOperation)
        if self._pins and (is_operation or _affects_serving_down_node(self._store.view(), event)):
            self._retry_pinned_tasks()
        match event.object:
            case Task() as task:
                if is_deleted:
                    self._pins.pop(task.id, None)
                    self._scheduler.remove_task(task)
                elif not holds_same_resources(event.old, task):
                    self._set_task(task, event.time_ns)
            case Node() as node if is_deleted:
                self._scheduler.remove_node(node.id)
            case Node() as node:
                self._scheduler.set_node(node)
            case Claim() as claim:
                self._on_claim_changed(claim)
            case Volume():
                self._scheduler.on_volume_changed()
            case AccessSettings():
                self._scheduler.invalidate_requirements()

    async def reconcile(self) -> float:
        """Commit the next batch of decisions. Store events are processed between batches."""
        if self._objects_to_load is not None:
            self._load_objects(self._objects_to_load)
            return 0.0
        if self._may_have_stale_pins:
            self._refresh_pins()
        self._scheduler.set_partitioned_nodes(partitioned_nodes := self._get_partitioned_nodes())
        if decisions := self._take_decisions() or self._start_round():
            await self._commit(decisions)
            return 0.0
        if self._has_more_batches or self._scheduler.has_new_work:
            return 0.0
        if self._scheduler.has_work:
            return self._next_retry_s - self._clock.now_s()
        return _PARTITION_POLL_INTERVAL_S if partitioned_nodes else NEVER

    def _load_objects(self, unread: Iterator[Node | Task]) -> None:
        """Load nodes and tasks for one time slice, re-reading each in case it has changed."""
        view, now_ns = self._store.view(), self._now_ns()
        tasks, time_slice = view.tasks, TimeSlice(now_s=self._clock.now_s)
        while batch := list(islice(unread, _CHUNK_SIZE)):
            for item in batch:
                if isinstance(item, Task):
                    if (task := tasks.get(item.id)) is not None:
                        self._set_task(task, now_ns)
                elif (node := view.nodes.get(item.id)) is not None:
                    self._scheduler.set_node(node)
            if time_slice.is_over():
                return
        self._objects_to_load = None

    def _set_task(self, task: Task, now_ns: int) -> None:
        self._scheduler.set_task(self._pin(task), now_ns)

    def _pin(self, task: Task) -> Task:
        """Pin a pending task to the node with its data, and record the pin; return the task."""
        view = self._store.view()
        if task.status.State is not TaskState.PENDING or not (task.slot or task.one_off):
            self._pins.pop(task.id, None)
        elif self._claims.may_apply(view, task):
            task = self._claims.pin(view, task)
            self._pins[task.id] = task.node_id
        return task

    def _refresh_pins(self) -> None:
        """Requeue the pending tasks whose pinned node has changed."""
        self._may_have_stale_pins = False
        tasks = self._store.view().tasks
        for task_id, node_id in [*self._pins.items()]:
            task = tasks.get(task_id)
            if task is None or task.status.State is not TaskState.PENDING:
                del self._pins[task_id]
            elif (pinned := self._pin(task)).node_id != node_id or node_id == NO_NODE:
                self._scheduler.remove_task(task)
                self._scheduler.set_task(pinned, self._now_ns())

    def _start_round(self) -> list[Decision]:
        """Start a scheduling pass over all pending tasks; return the first decisions."""
        if self._has_more_batches or not self._scheduler.has_work:
            return []
        now_s = self._clock.now_s()
        may_retry = now_s >= self._next_retry_s
        pause_s = (
            self._scheduler.estimate_retry_steps() * _RETRY_PAUSE_PER_STEP_S if may_retry else 0
        )
        if pause_s >= _MIN_RETRY_PAUSE_S:
            self._next_retry_s = now_s + min(pause_s, _MAX_RETRY_PAUSE_S)
        self._decision_batches = self._scheduler.schedule(self._now_ns(), may_retry=may_retry)
        return self._take_decisions()

    def _take_decisions(self) -> list[Decision]:
        decisions: list[Decision] = []
        self._has_more_batches = False
        time_slice = TimeSlice(now_s=self._clock.now_s)
        for batch in self._decision_batches:
            decisions += batch
            if len(decisions) >= _DECISIONS_PER_COMMIT or time_slice.is_over():
                self._has_more_batches = True
                break
        for service_id, error in self._scheduler.pop_errors().items():
            # Log each error only once, since every node change causes a retry.
            if self._logged_errors.get(service_id) != repr(error):
                self._logged_errors[service_id] = repr(error)
                log.error("scheduler.failed", service_id=service_id, exc_info=error)
        return decisions

    def _retry_pinned_tasks(self) -> None:
        self._pins.update((id_, NO_NODE) for id_, node_id in [*self._pins.items()] if node_id)
        self._may_have_stale_pins |= bool(self._pins)

    def _on_claim_changed(self, claim: Claim) -> None:
        """Retry all pinned tasks after a claim changes, since their pending reasons cite claims.

        Also start tracking the pending tasks in the claim's slot. A task that has no mounts, but
        whose image declares volumes, is not tracked until then.
        """
        self._retry_pinned_tasks()
        view = self._store.view()
        service = view.services.find(name=claim.service_name) if claim.slot else None
        for task in view.tasks.by(slot=slot_key(service.id, claim.slot)) if service else ():
            if task.status.State is TaskState.PENDING:
                self._pins.setdefault(task.id, "")
                self._may_have_stale_pins = True

    async def _commit(self, decisions: list[Decision]) -> None:
        chunks = split_into_batches(decisions, _CHUNK_SIZE)
        stale_ids = await self._store.batch(
            build_decisions_change(chunk, self._scheduler.node, self._claims) for chunk in chunks
        )
        view = self._store.view()
        for task_id in (stale_id for chunk in stale_ids for stale_id in chunk):
            if (task := view.tasks.get(task_id)) is not None:  # `on_event` handles deleted tasks
                self._scheduler.undo_decision(self._pin(task))


def _may_invalidate_pins(event: StoreEvent) -> bool:
    """Return whether an event can repin a task, or end its wait for a volume's previous writer."""
    if isinstance(event.object, Task):
        return event.action is Action.REMOVE or event.object.status.State > TaskState.RUNNING
    return True


def _affects_serving_down_node(view: View, event: StoreEvent) -> bool:
    """Return whether an event involves a down node that still serves traffic, or its tasks.

    The pending reasons of pinned tasks mention such nodes, and must then be refreshed.
    """
    if isinstance(event.object, Task):
        node = view.nodes.get(event.object.node_id)
        return node is not None and node.is_serving
    old, new = event.old, event.object
    return isinstance(old, Node) and isinstance(new, Node) and old.is_serving != new.is_serving


def create_scheduler(
    get_view: Callable[[], View], is_local_digest: Callable[[str], bool] = lambda _: False
) -> Scheduler:
    """Return an empty scheduler that looks up slots, scopes and volumes through `get_view`."""

    def list_slot_tasks(task: Task) -> list[Task]:
        if not task.service_id:
            return []
        if not task.slot:
            return get_view().tasks.by(service=task.service_id, node=task.node_id)
        return get_view().tasks.by(slot=slot_key(task.service_id, task.slot))

    return Scheduler(
        list_slot_tasks,
        lambda task: get_task_constraints(get_view(), task),
        lambda task, node: volume_placement.explain_unfit(get_view(), task, node),
        lambda task: list_data_nodes(get_view(), task),
        find_image_nodes=lambda task: find_image_nodes(get_view(), task),
        find_rejecting_nodes=lambda task: {
            *find_imageless_nodes(get_view(), task, is_local_digest),
            *find_task_namesake_nodes(get_view(), task),
        },
    )


def build_decisions_change(
    decisions: Sequence[Decision], cached_node: Callable[[str], Node | None], claims: ClaimHooks
) -> Callable[[Transaction], list[str]]:
    """Build a store change that applies decisions and returns the task ids of the stale ones.

    cached_node: returns the scheduler's cached copy of a node.
    """

    def change(tx: Transaction) -> list[str]:
        stale_ids = []
        validator = DecisionValidator(cached_node)
        tasks, nodes, timestamp = tx.tasks, tx.nodes, to_api_time(tx.now_ns)
        has_policy = get_access_policy(tx) is not None
        statuses = {
            message: TaskStatus(Timestamp=timestamp, State=TaskState.ASSIGNED, Message=message)
            for message in (ASSIGNED_MESSAGE, CONFIRMED_MESSAGE)
        }
        for decision in decisions:
            task = tasks.get(decision.task_id)
            if isinstance(decision, Unschedulable):
                if task is not None and task.status.State is TaskState.PENDING:
                    _set_pending_reason(tx, task, claims.explain(tx, task, decision.reason))
            elif (
                task is not None
                and validator.is_still_valid(task, nodes.get(decision.node_id))
                and (not has_policy or _is_allowed_by_scope(tx, task, decision.node_id))
                and (assigned := _reserve(tx, _assign(task, decision, statuses), claims))
            ):
                tasks.update(assigned)
            else:
                stale_ids.append(decision.task_id)
        return stale_ids

    return change


def _reserve(tx: Transaction, task: Task, claims: ClaimHooks) -> Task | None:
    """Reserve an assigned task's claim and cluster volumes; write nothing if either is taken."""
    if not list_cluster_mounts(task.spec):
        return claims.reserve(tx, task)
    if volume_placement.explain_unfit(tx, task, tx.nodes.require(task.node_id)):
        return None
    claimed = claims.reserve(tx, task)
    return claimed and volume_placement.reserve_volumes(tx, claimed)


def _is_allowed_by_scope(tx: Transaction, task: Task, node_id: str) -> bool:
    """Check a decision against the access policy, which may have changed in the meantime."""
    constraints = get_task_constraints(tx, task)
    return not constraints or is_met(constraints, tx.nodes.require(node_id))


def _set_pending_reason(tx: Transaction, task: Task, reason: str) -> None:
    if task.status.Err != reason:
        tx.tasks.update(replace(task, status=replace(task.status, Err=reason)))


def _assign(task: Task, decision: Assignment, statuses: Mapping[str, TaskStatus]) -> Task:
    return replace(
        task,
        node_id=decision.node_id,
        generic_resources=decision.generic_resources,
        status=statuses[decision.message],
    )
