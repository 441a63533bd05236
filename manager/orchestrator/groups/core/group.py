"""A replication group as the orchestrator sees it: its members, and its stored record."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import count, islice

from msgspec import Struct
from msgspec.structs import replace

from manager.orchestrator.core.draft import ServiceDraft, task_order
from manager.orchestrator.core.replicated import get_replicas
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.group import GroupRecord
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import has_session, is_up
from manager.state.queries.replication import (
    GroupMember,
    describe_member,
    find_primary,
    is_group_task,
    is_replication_group,
)
from manager.state.queries.targets import is_live_task
from skep.api.labels.table.replication import REPLICATION_SWITCHOVER, REPLICATION_SYNCED
from skep.api.types.data.replication import MemberRole
from skep.api.types.tasks import TaskState


class Group(Struct, frozen=True, kw_only=True):
    """A group at one moment.

    members:       one for each slot that has not been removed, in slot order.
    departing:     the members of removed slots whose nodes have not confirmed their stop.
    wanted_slots:  the slots that the service's spec asks for.
    """

    service: Service
    record: GroupRecord
    members: Sequence[GroupMember]
    departing: Sequence[GroupMember]
    wanted_slots: frozenset[int]
    nodes: Mapping[str, Node]
    now_ns: int

    @property
    def primary(self) -> GroupMember | None:
        """The only member that reports the primary's role."""
        return find_primary(self.members)

    @property
    def surplus(self) -> list[GroupMember]:
        """The members that have yet to be removed."""
        return [member for member in self.members if member.slot not in self.wanted_slots]

    @property
    def has_surplus_data(self) -> bool:
        """Whether an unwanted slot may have writes that the wanted slots lack."""
        return not self.wanted_slots.issuperset(self.record.data_slots)

    def list_others(self, member: GroupMember) -> list[GroupMember]:
        """Return the other members."""
        return [other for other in self.members if other.slot != member.slot]

    def is_unreported(self, member: GroupMember) -> bool:
        """Return whether a member may run on a node that has no session."""
        node = self.nodes.get(member.task.node_id)
        return is_live_task(member.task) and node is not None and not has_session(node)

    def may_serve_unseen(self, member: GroupMember) -> bool:
        """Return whether a member's state is unknown, and its node is not known to be gone."""
        if not self.is_unreported(member):
            return False
        node = self.nodes[member.task.node_id]
        return is_up(node) or node.is_serving


def is_ready(member: GroupMember) -> bool:
    """Return whether a member is the primary or a synced standby.

    Health has to stand in for a probe that the member's task does not have.
    """
    if not member.is_up or not is_group_task(member.task):
        return member.is_up
    has_probe = REPLICATION_SYNCED.is_set(member.task.service_labels)
    is_synced = member.is_synced if has_probe else member.role is MemberRole.STANDBY
    return member.is_primary or is_synced


def read_group(state: View | Transaction, service: Service, now_ns: int) -> Group:
    """Return a stored service's group."""
    tasks = state.unfiltered.tasks.by(service=service.id)
    nodes = filter(None, (state.unfiltered.nodes.get(task.node_id) for task in tasks))
    return build_group(service, service.group, tasks, {node.id: node for node in nodes}, now_ns)


def get_planned_group(draft: ServiceDraft) -> Group:
    """Return a group with the changes that a draft has planned so far."""
    return build_group(draft.service, draft.group, draft.tasks, draft.nodes, draft.now_ns)


def build_group(
    service: Service,
    record: GroupRecord | None,
    tasks: Iterable[Task],
    nodes: Mapping[str, Node],
    now_ns: int,
) -> Group:
    """Return the group of these tasks."""
    record = record or GroupRecord()
    described = [describe_member(t, nodes.get(t.node_id)) for t in sorted(tasks, key=_rank)]
    members = {m.slot: m for m in described if m.task.desired_state < TaskState.REMOVE}
    removed = (m for m in described if m.slot not in members and m.task.node_id in nodes)
    return Group(
        service=service,
        record=record,
        members=[*members.values()],
        departing=[m for m in removed if is_live_task(m.task) and is_group_task(m.task)],
        wanted_slots=_choose_slots({*members, *record.data_slots}, get_replicas(service.spec)),
        nodes=nodes,
        now_ns=now_ns,
    )


def _rank(task: Task) -> tuple[object, ...]:
    """Return a sort key that puts the task that represents a slot last among the slot's tasks."""
    is_started = task.desired_state is TaskState.RUNNING
    is_runnable = task.desired_state <= TaskState.RUNNING
    return task.slot, is_runnable, is_started, is_group_task(task), task_order(task)


def _choose_slots(used: set[int], replicas: int) -> frozenset[int]:
    kept = sorted(used)[:replicas]
    free = (slot for slot in count(1) if slot not in used)
    return frozenset([*kept, *islice(free, replicas - len(kept))])


def refresh_record(group: Group) -> GroupRecord | None:
    """Return a group's record with the members' reports and no waits; None if it has dissolved."""
    record, spec = group.record, group.service.spec
    if is_replication_group(spec):
        record = replace(record, command=REPLICATION_SWITCHOVER.read(spec.Labels))
    elif not (group.departing or group.has_surplus_data or _has_member_task(group)):
        return None
    slots = {*(record.data_slots or _list_first_data_slots(group))}
    slots.update(m.slot for m in group.members if is_ready(m) and (group.primary or m.is_synced))
    slots.update(member.slot for member in group.members if member.is_primary)
    return replace(
        record, data_slots=tuple(sorted(slots)), outage_ns=_get_outage_ns(group), waits={}
    )


def _has_member_task(group: Group) -> bool:
    tasks = (member.task for member in group.members)
    return any(is_group_task(task) and task.desired_state <= TaskState.RUNNING for task in tasks)


def _list_first_data_slots(group: Group) -> Iterable[int]:
    """Return the slots of a converted service. A new service may find old data in any slot."""
    return [m.slot for m in group.members if not is_group_task(m.task)] or group.wanted_slots


def _get_outage_ns(group: Group) -> int:
    if group.primary and sum(map(is_ready, group.members)) >= min(len(group.members), 2):
        return 0
    if any(map(group.may_serve_unseen, group.members)):
        return group.record.outage_ns
    return group.record.outage_ns or group.now_ns
