"""Decide whether a member of a replication group may stop now.

| the member                   | may stop                                                    |
| is not healthy, or is alone  | at once                                                     |
| is a synced standby          | while all other members are ready                           |
| is a standby, but not synced | while all other members are up, and most members are ready  |
| is the primary               | like a synced standby, once it has handed its role over     |

A member is *ready* if it is the primary or a synced standby.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from msgspec import Struct

from manager.orchestrator.drain.core.lifecycle import is_healthy
from manager.orchestrator.groups.core.group import Group, is_ready, read_group
from manager.orchestrator.groups.core.switchovers import (
    choose_candidate,
    find_open_switchover,
    get_deadline_ns,
)
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.group import MemberWait
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up
from manager.state.queries.replication import GroupMember, is_group_task, is_replication_group
from manager.state.queries.task_state import is_refused_by_scheduler
from skep.api.labels.table.replication import REPLICATION_SWITCHOVER
from skep.api.types.tasks import TaskState
from skep.process.times import MINUTE_NS, SECOND_NS

SETTLE_NS: Final = 3 * SECOND_NS
"""How long the reports must have stood. After a change of roles, or a node's return, some of
them describe the time before."""
STUCK_NS: Final = MINUTE_NS
"""After this time, a wait is longer than a usual failover or start."""


class Hold(Struct, frozen=True):
    """The refusal to let a member stop now.

    recheck_ns:  when the answer may change without a new report; 0 for never.
    candidate:   the standby to which the primary must now hand its role.
    """

    wait: MemberWait
    recheck_ns: int = 0
    candidate: GroupMember | None = None


def find_hold(
    group: Group, member: GroupMember, avoided_slots: Collection[int] = ()
) -> Hold | None:
    """Return why a member may not stop now; None if it may.

    avoided_slots:  the members that should not become the primary, since they are to stop too.
    """
    if group.is_unreported(member):
        return hold_for_member(group, member)
    others = group.list_others(member)
    if not is_healthy(member.task) or not others:
        return None
    needed = others
    if not is_ready(member) and 2 * sum(map(is_ready, others)) > len(group.members):
        needed = [other for other in others if is_ready(other) or not other.is_up]
    stopping = [other for other in group.departing if not group.is_unreported(other)]
    hold = hold_until_ready(group, [*needed, *stopping])
    if hold is None and member.is_primary:
        return hold_for_switchover(group, avoided_slots)
    return hold


def explain_member_wait(state: View | Transaction, task: Task, now_ns: int) -> str:
    """Return why a stored task may not stop now; "" if it may, or if it is no member."""
    service = state.unfiltered.services.get(task.service_id)
    if service is None or not is_group_task(task):
        return ""
    group = read_group(state, service, now_ns)
    member = next((member for member in group.members if member.task.id == task.id), None)
    hold = None if member is None else find_hold(group, member)
    return "" if hold is None else hold.wait.reason


def hold_until_ready(group: Group, needed: Sequence[GroupMember]) -> Hold | None:
    """Hold a stop until the group has a steady primary, and these members are ready."""
    if hold := hold_during_switchover(group):
        return hold
    if absent := [member for member in needed if not member.is_up]:
        return hold_for_member(group, absent[0])
    # While the role probe is being removed, the primary may be a task without it.
    if group.primary is None and all(is_group_task(member.task) for member in group.members):
        return hold_for_primary(group)
    if behind := [member for member in needed if not is_ready(member)]:
        return hold_for_member(group, behind[0])
    return hold_until_settled(group, needed)


def hold_until_settled(group: Group, members: Sequence[GroupMember]) -> Hold | None:
    """Hold a stop until these members and their nodes have not changed for a moment."""
    nodes = filter(None, (group.nodes.get(member.task.node_id) for member in members))
    metas = [*(member.task.meta for member in members), *(node.meta for node in nodes)]
    settled_ns = max((meta.updated_ns + SETTLE_NS for meta in metas), default=0)
    if group.now_ns >= settled_ns:
        return None
    return Hold(MemberWait("waits for the group to settle"), settled_ns)


def hold_for_switchover(group: Group, avoided_slots: Collection[int] = ()) -> Hold | None:
    """Hold the primary for a new switchover; return None if the group cannot make one."""
    if (candidate := choose_candidate(group, avoided_slots)) is None:
        return None
    return Hold(_describe_switchover(group, candidate.slot, ""), candidate=candidate)


def hold_during_switchover(group: Group) -> Hold | None:
    """Hold every stop while a switchover is open."""
    if (switchover := find_open_switchover(group)) is None:
        return None
    wait = _describe_switchover(group, switchover.candidate_slot, switchover.error)
    return Hold(wait, get_deadline_ns(switchover))


def _describe_switchover(group: Group, slot: int, error: str) -> MemberWait:
    reason = f"waits for the switchover to {group.service.spec.Name}.{slot}"
    if not error:
        return MemberWait(reason)
    remedy = (
        f"check that the members reach each other, correct {REPLICATION_SWITCHOVER}, "
        "or move the role by hand"
    )
    return MemberWait(f"{reason}, which is tried again ({error}): {remedy}", is_stuck=True)


def hold_for_primary(group: Group) -> Hold:
    """Hold a stop because no member, or more than one, is the primary."""
    since_ns = group.record.outage_ns or group.now_ns
    return _hold_since(group, "waits until the group has one primary", since_ns)


def hold_for_member(group: Group, member: GroupMember) -> Hold:
    """Hold a stop because a member is not ready."""
    task, name = member.task, member.task.slot_name
    if group.is_unreported(member):
        node = group.nodes[task.node_id]
        host = node.display_name
        if is_up(node):
            return Hold(MemberWait(f"waits for a report on {name} from {host}"))
        verb = "recover" if member.slot in group.wanted_slots else "rm"
        # Only a group recovers a member from the other members, and not from a backup.
        is_dissolving = verb == "recover" and not is_replication_group(group.service.spec)
        first = "deploy the service as a group again, and " if is_dissolving else ""
        remedy = f"bring it back, or {first}use `skep node {verb} {host}`"
        return hold_for_user(f"waits for {name} on {host}, which is down: {remedy}")
    if is_refused_by_scheduler(task):
        return hold_for_user(f"waits for {name}, which cannot start: {task.status.Err}")
    if member.is_up:
        return _hold_since(group, f"waits until {name} is synced", task.meta.updated_ns)
    state = "has stopped" if task.desired_state is TaskState.REMOVE else "is healthy"
    since_ns = 0 if task.consecutive_early_exits > 1 else task.meta.created_ns
    since_ns = task.meta.updated_ns if task.running_ns else since_ns
    return _hold_since(group, f"waits until {name} {state}", since_ns)


def hold_for_user(reason: str) -> Hold:
    """Hold a stop for a reason that may not pass by itself."""
    return Hold(MemberWait(reason, is_stuck=True))


def _hold_since(group: Group, reason: str, since_ns: int) -> Hold:
    if group.now_ns < since_ns + STUCK_NS:
        return Hold(MemberWait(reason), since_ns + STUCK_NS)
    name = group.service.spec.Name
    remedy = f"if `docker service logs {name}` shows an error, update or roll back the service"
    return hold_for_user(f"{reason}: {remedy}")
