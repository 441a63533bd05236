"""Simulate a drain against a draft: an uncommitted overlay on the cluster state.

Each round runs the orchestrator, the scheduler and the drain state machine once. The nodes are
simulated: every task starts, stops or completes immediately, and every switchover works.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import chain, count
from typing import Final

from msgspec.structs import replace

from manager.allocator.core.tasks import allocate_task
from manager.orchestrator.claims.core.placement import pin_to_claim
from manager.orchestrator.claims.scheduler_hooks import CLAIM_HOOKS
from manager.orchestrator.core.apply_actions import apply_actions
from manager.orchestrator.core.reconcile import reconcile
from manager.orchestrator.drain.core.lifecycle import advance_drain, request_drain
from manager.orchestrator.drain.loop import is_draining
from manager.orchestrator.service_views import build_service_view
from manager.scheduler.loop import build_decisions_change, create_scheduler
from manager.state.core.draft import StoreDraft
from manager.state.core.memos import Memo
from manager.state.core.query import Rows, View
from manager.state.core.table_types import T, Table
from manager.state.core.tables import slot_key
from manager.state.core.transaction import Transaction
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up
from manager.state.queries.replication import list_members
from manager.state.queries.task_state import apply_status
from skep.api.reasons.nodes import NodeReason
from skep.api.types.data.replication import MemberRole, ReplicationStatus
from skep.api.types.nodes import DrainRequest, DrainState, NodeState, NodeStatus
from skep.api.types.tasks import ContainerStatus, TaskState, TaskStatus
from skep.process.times import MILLISECOND_NS

_ROUND_NS: Final = MILLISECOND_NS
_MAX_ROUNDS: Final = 5_000
_MAX_VISITED_TASKS: Final = 500_000
_MAX_IDLE_ROUNDS: Final = 30
"""After this many rounds without a change, ignore other timers and skip to the drain deadline."""


@dataclass(frozen=True, slots=True)
class SimulatedStop:
    """A simulated task stop.

    was_replaced:  another task in the same slot was already running.
    """

    round: int
    was_replaced: bool
    is_after_deadline: bool


@dataclass(slots=True)
class SimulationResult:
    """The simulated final state, and the stops by task id. Very long simulations are truncated."""

    view: View
    stops: dict[str, SimulatedStop] = field(default_factory=dict)
    former_primary_ids: set[str] = field(default_factory=set)


def simulate_drain(
    view: View, node_ids: Sequence[str], request: DrainRequest, now_ns: int
) -> SimulationResult:
    """Return the outcome of draining these nodes together. Slow in a large cluster."""
    return _DrainSimulation(view.unfiltered, node_ids, now_ns).run(request)


class _DraftView(View):
    """A view that includes a draft's uncommitted writes."""

    def __init__(self, draft: StoreDraft) -> None:
        super().__init__(draft.base)
        self._draft = draft

    def rows(self, table: Table[T]) -> Rows[T]:
        return Rows(table, self._draft.table(table))

    def get_memo(self, table: Table[T], group: str) -> Memo:
        del table, group  # the shared memos describe the committed state
        return {}


class _DrainSimulation:
    def __init__(self, view: View, node_ids: Sequence[str], now_ns: int) -> None:
        self._node_ids = node_ids
        self._draft = StoreDraft(view.state)
        self._view = _DraftView(self._draft)
        self._tx = Transaction(self._draft, now_ns)
        self._result = SimulationResult(self._view)
        self._scheduler = create_scheduler(lambda: self._view)
        self._nodes = {node.id: node for node in view.nodes}
        tasks = (task for node_id in node_ids for task in view.tasks.by(node=node_id))
        self._service_ids = {task.service_id for task in tasks if not task.ended_ns} - {""}
        self._new_ids = (f"rehearsed{round_number:016}" for round_number in count())
        self._wake_times_ns: dict[str, int] = {}
        self._visited_count = 0

    def run(self, request: DrainRequest) -> SimulationResult:
        self._start(request)
        self._advance_drains()  # the deadline may have passed already
        due_ids, idle_rounds = self._service_ids, 0
        for round_number in range(_MAX_ROUNDS):
            for service_id in sorted(due_ids):
                self._orchestrate(service_id)
            self._schedule()
            for service_id in sorted(due_ids):
                self._run_tasks(service_id, round_number)
                self._switch_over(service_id)
            has_advanced = self._advance_drains()
            changed_ids = self._publish_changes()
            is_any_draining = any(is_draining(self._nodes[node_id]) for node_id in self._node_ids)
            if not is_any_draining or self._visited_count > _MAX_VISITED_TASKS:
                break
            now_ns = self._tx.now_ns + _ROUND_NS
            due_ids = changed_ids if changed_ids and not has_advanced else self._service_ids
            idle_rounds = 0 if changed_ids or has_advanced else idle_rounds + 1
            if idle_rounds > 1:
                if not (next_ns := self._find_next_time_ns(idle_rounds)):
                    break  # a replication group holds a member back
                now_ns = max(now_ns, next_ns)
            self._tx = Transaction(self._draft, now_ns)
        return self._result

    def _start(self, request: DrainRequest) -> None:
        tx = self._tx
        for stored in [*self._nodes.values()]:
            node = stored
            if NodeReason.LEADER_CHANGED in node.reasons:  # it is about to reconnect
                node = replace(node, status=NodeStatus(State=NodeState.READY))
            if node.id in self._node_ids:
                node = request_drain(node, request, tx.now_ns, tx.tasks.by(node=node.id))
            if node is not stored:
                self._nodes[node.id] = tx.nodes.update(node)
            self._scheduler.set_node(self._nodes[node.id])
        for task in self._view.tasks.scan():
            if task.status.State > TaskState.PENDING or task.service_id in self._service_ids:
                self._scheduler.set_task(pin_to_claim(self._view, task), task.ended_ns)

    def _orchestrate(self, service_id: str) -> None:
        tx = self._tx
        view = build_service_view(self._view, service_id, self._nodes)
        self._visited_count += len(view.tasks)
        plan = reconcile(view, tx.now_ns, self._new_ids.__next__)
        self._wake_times_ns[service_id] = plan.wake_ns
        apply_actions(tx, plan.actions)
        for task in tx.tasks.by(service=service_id):
            if task.status.State is TaskState.NEW:
                tx.tasks.update(allocate_task(task, view.service, []))

    def _schedule(self) -> None:
        self._publish_changes()
        decisions = [*chain.from_iterable(self._scheduler.schedule(self._tx.now_ns))]
        commit = build_decisions_change(decisions, self._scheduler.node, CLAIM_HOOKS)
        for task_id in commit(self._tx):
            self._scheduler.undo_decision(
                pin_to_claim(self._view, self._view.tasks.require(task_id))
            )

    def _run_tasks(self, service_id: str, round_number: int) -> None:
        """Bring each task to its desired state. Stops are applied before starts."""
        rows = self._view.tasks
        tasks = [
            task
            for task in (*rows.by(service=service_id), *rows.by(one_off=service_id))
            if TaskState.PENDING < task.status.State <= TaskState.RUNNING
        ]
        for task in sorted(tasks, key=lambda task: task.desired_state <= TaskState.COMPLETE):
            state = (
                TaskState.COMPLETE if task.one_off else min(task.desired_state, TaskState.SHUTDOWN)
            )
            is_leaving = task.node_id in self._node_ids
            if state is TaskState.COMPLETE and not is_leaving:
                state = TaskState.RUNNING  # otherwise a long job would run all of its tasks
            if state > TaskState.RUNNING and is_leaving:
                self._result.stops.setdefault(task.id, self._build_stop(task, round_number))
            if state > task.status.State and is_up(self._nodes.get(task.node_id)):
                container = task.status.ContainerStatus or ContainerStatus()
                status = TaskStatus(State=state, ContainerStatus=container)
                self._tx.tasks.update(apply_status(task, status, self._tx.now_ns))
                if state > TaskState.RUNNING:
                    self._release_volumes(task)

    def _switch_over(self, service_id: str) -> None:
        service = self._view.services.get(service_id)
        if service is None or service.group is None or not (request := service.group.switchover):
            return
        self._result.former_primary_ids.add(request.task_id)
        for member in list_members(self._view, service):
            is_candidate = member.slot == request.candidate_slot
            if is_candidate is not member.is_primary:
                role = MemberRole.PRIMARY if is_candidate else MemberRole.STANDBY
                report = ReplicationStatus(role, IsSynced=not is_candidate)
                status = replace(member.task.status, Replication=report)
                self._tx.tasks.update(replace(member.task, status=status))

    def _build_stop(self, task: Task, round_number: int) -> SimulatedStop:
        slot = self._view.tasks.by(slot=slot_key(task.service_id, task.slot))
        drain = self._nodes[task.node_id].drain
        return SimulatedStop(
            round=round_number,
            was_replaced=any(t.id != task.id and t.status.State is TaskState.RUNNING for t in slot),
            is_after_deadline=drain is not None and task.name in drain.forced,
        )

    def _release_volumes(self, task: Task) -> None:
        """Release a task's cluster volumes, as its node and their plugins would."""
        for volume in self._tx.volumes.by(node=task.node_id) if task.volumes else ():
            publications = dict(volume.publications)
            publication = publications.pop(task.node_id)
            if tasks := {id_: w for id_, w in publication.tasks.items() if id_ != task.id}:
                publications[task.node_id] = replace(publication, tasks=tasks)
            self._tx.volumes.update(replace(volume, publications=publications))
            self._scheduler.on_volume_changed()

    def _advance_drains(self) -> bool:
        tx, has_advanced = self._tx, False
        for node in map(self._nodes.__getitem__, self._node_ids):
            drain = advance_drain(node, tx.tasks.by(node=node.id), (), tx.now_ns)
            if drain != node.drain:
                self._nodes[node.id] = tx.nodes.update(replace(node, drain=drain))
                has_advanced = True
        return has_advanced

    def _publish_changes(self) -> set[str]:
        """Pass this round's task changes to the scheduler; return the ids of their services."""
        service_ids = set()
        for _, old, new in self._tx.changes():
            if isinstance(new, Task):
                self._scheduler.set_task(pin_to_claim(self._view, new), self._tx.now_ns)
                service_ids.add(new.service_id)
            elif isinstance(old, Task):
                self._scheduler.remove_task(old)
        return service_ids

    def _find_next_time_ns(self, idle_rounds: int) -> int:
        """Return the time of the next timer or deadline."""
        drains = filter(None, (self._nodes[node_id].drain for node_id in self._node_ids))
        times_ns = [
            *(drain.deadline_ns for drain in drains if drain.state is DrainState.MOVING),
            *(self._wake_times_ns.values() if idle_rounds <= _MAX_IDLE_ROUNDS else ()),
        ]
        return min((time_ns for time_ns in times_ns if time_ns > self._tx.now_ns), default=0)
