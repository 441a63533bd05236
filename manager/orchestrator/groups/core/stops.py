"""The orchestrator's step that stops the members of a group, as far as the rule allows."""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.core.draft import ServiceDraft, with_task_spec
from manager.orchestrator.core.global_ import meets_constraints
from manager.orchestrator.core.handover import can_start, list_handovers
from manager.orchestrator.core.restart import reschedule
from manager.orchestrator.groups.core.group import Group, get_planned_group, is_ready
from manager.orchestrator.groups.core.rule import (
    Hold,
    find_hold,
    hold_during_switchover,
    hold_for_member,
)
from manager.orchestrator.groups.core.switchovers import (
    find_open_switchover,
    get_deadline_ns,
    request_switchover,
)
from manager.orchestrator.groups.core.updates import may_repair, record_hold
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_schedulable
from manager.state.queries.replication import GroupMember, is_group_task, is_replication_group
from manager.state.queries.task_state import is_active_on_node
from skep.api.types.nodes import NodeAvailability
from skep.api.types.tasks import TaskState
from skep.process.times import from_api_time


def stop_members(draft: ServiceDraft) -> None:
    """Stop the members whose replacements are prepared, or that must leave their nodes.

    A volume move stops its member itself, and needs only the switchover from this step.
    """
    group = get_planned_group(draft)
    handovers = list_handovers(draft, draft.tasks)
    replaced_ids = {old.id for old, new in handovers if can_start(draft, old, new)}
    members = [member for member in group.members if is_group_task(member.task)]
    stop_ids = replaced_ids | {m.task.id for m in members if _must_leave_node(draft, m.task)}
    due = [m for m in members if m.task.id in stop_ids | draft.view.moving_task_ids]
    due_slots = {member.slot for member in due}
    for member in sorted(due, key=lambda member: (member.is_primary, is_ready(member))):
        if member.task.id in replaced_ids and _is_repaired(draft, group, member):
            _stop(draft, member.task)
        elif hold := find_hold(get_planned_group(draft), member, due_slots):
            apply_hold(draft, member, hold)
        elif member.task.id in stop_ids:
            _stop(draft, member.task)
    _stop_plain_tasks(draft, group, replaced_ids)
    _close_switchover(draft)


def list_unprepared(draft: ServiceDraft, group: Group) -> list[GroupMember]:
    """Return the wanted members whose new tasks cannot start yet, as a group starts or ends."""
    is_group = is_replication_group(draft.service.spec)
    tasks = (t for t in draft.tasks if is_active_on_node(t) and is_group_task(t) is is_group)
    slots = group.wanted_slots - {t.slot for t in tasks if t.status.State >= TaskState.READY}
    return [member for member in group.members if member.slot in slots]


def _stop_plain_tasks(draft: ServiceDraft, group: Group, replaced_ids: set[str]) -> None:
    """Stop the replaced tasks without a role probe; for a new group, once all members can start."""
    unprepared = list_unprepared(draft, group) if is_replication_group(draft.service.spec) else []
    for member in group.members:
        if member.task.id not in replaced_ids or is_group_task(member.task):
            continue
        if not unprepared:
            _stop(draft, member.task)
        elif is_group_task(unprepared[0].task):
            record_hold(draft, member, hold_for_member(group, unprepared[0]))


def apply_hold(draft: ServiceDraft, member: GroupMember, hold: Hold) -> None:
    """Request the switchover that a hold calls for, and store why the member waits."""
    if hold.candidate is not None:
        draft.group = request_switchover(get_planned_group(draft), member, hold.candidate)
        hold = hold_during_switchover(get_planned_group(draft)) or hold
    record_hold(draft, member, hold)


def _must_leave_node(draft: ServiceDraft, task: Task) -> bool:
    node = draft.nodes.get(task.node_id)
    if node is None or not is_active_on_node(task):
        return False
    versions = draft.service, with_task_spec(draft.service, task)
    is_misplaced = is_schedulable(node) and not any(meets_constraints(v, node) for v in versions)
    return is_misplaced or node.spec.Availability == NodeAvailability.DRAIN


def _is_repaired(draft: ServiceDraft, group: Group, member: GroupMember) -> bool:
    status = draft.service.update_status
    if status is None or status.CompletedAt:
        return False
    return may_repair(draft, group, member, from_api_time(status.StartedAt or ""))


def _stop(draft: ServiceDraft, task: Task) -> None:
    draft.set_desired_state(task, TaskState.SHUTDOWN)
    successors = filter(draft.is_runnable, draft.slots()[task.slot])
    if all(draft.is_held(successor.spec_version) for successor in successors):
        reschedule(draft, task, TaskState.READY)


def _close_switchover(draft: ServiceDraft) -> None:
    """Forget an attempt that is done, or that has failed and was not repeated."""
    group = get_planned_group(draft)
    if switchover := find_open_switchover(group):
        draft.wake_at(get_deadline_ns(switchover))
    else:
        draft.group = replace(group.record, switchover=None)
