"""Choose the members that an update or a rollback replaces next.

Members that are not ready go first, and the primary goes last. Each new member must be ready, and
have passed `--update-monitor` and `--update-delay`, before the next one is replaced. Only a primary
sets a password, so a password's rollback takes the primary as soon as one standby is back.

An update is a *repair* if the group's outage began before it, and has outlasted any failover. A
repair replaces all standbys together, since a member may need the others to become healthy. An
update that causes an outage itself is no repair, and so stops where it is.
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from manager.orchestrator.core.database_passwords import lacks_password
from manager.orchestrator.core.defaults import UpdateSettings
from manager.orchestrator.core.dirty import needs_update
from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.handover import list_handovers, replace_stop_first
from manager.orchestrator.core.immediate import is_rolling_back_immediately
from manager.orchestrator.core.omitted_slots import SlotKey
from manager.orchestrator.core.reload_planning import try_reload
from manager.orchestrator.core.reload_progress import get_ready_ns, is_reloading
from manager.orchestrator.groups.core.group import Group, get_planned_group, is_ready
from manager.orchestrator.groups.core.rule import (
    STUCK_NS,
    Hold,
    find_hold,
    hold_for_member,
    hold_until_settled,
)
from manager.orchestrator.groups.core.switchovers import choose_candidate
from manager.state.objects.task import Task
from manager.state.queries.replication import GroupMember, is_group_task, is_replication_group
from manager.state.queries.task_state import is_refused_by_scheduler
from skep.api.types.services import UpdateState


def update_members(
    draft: ServiceDraft,
    outdated: Mapping[SlotKey, list[Task]],
    policy: UpdateSettings,
    started_ns: int,
) -> bool:
    """Create the replacements that are due; return whether the update still has to wait.

    outdated:  the runnable tasks of each slot that needs a replacement, and has none.
    """
    group = get_planned_group(draft)
    due = sorted(
        (member for member in group.members if member.slot in outdated),
        key=lambda member: (member.is_primary, is_ready(member), member.is_up),
    )
    if together := [member for member in due if _needs_no_turn(draft, group, member, started_ns)]:
        for member in together:
            _replace(draft, member, outdated[member.slot])
        return True
    updated = [member for member in group.members if _is_updated(group, member, started_ns)]
    if unproven := [member for member in updated if _is_unproven(group, member)]:
        record_hold(draft, (due or unproven)[0], hold_for_member(group, unproven[0]))
        return True
    if due and not any(_is_monitored(draft, member, policy) for member in updated):
        _replace_next(draft, group, [m for m in due if m.slot in group.wanted_slots], outdated)
    return bool(due or group.surplus)


def record_hold(draft: ServiceDraft, member: GroupMember, hold: Hold) -> None:
    """Store why a member waits, and schedule the next check."""
    assert draft.group is not None
    draft.group = replace(draft.group, waits={**draft.group.waits, member.task.id: hold.wait})
    draft.wait_until(hold.recheck_ns)


def may_repair(draft: ServiceDraft, group: Group, member: GroupMember, started_ns: int) -> bool:
    """Return whether an update may replace a member of a broken group, whatever the rule says."""
    if not 0 < group.record.outage_ns <= started_ns or group.is_unreported(member):
        return False
    if any(map(group.may_serve_unseen, group.members)):
        return False
    if not any(other.is_up for other in group.members):
        return True
    if draft.wait_until(group.record.outage_ns + STUCK_NS):
        return False
    if hold := hold_until_settled(group, [other for other in group.members if other.is_up]):
        draft.wake_at(hold.recheck_ns)
        return False
    return member != group.primary or _have_new_standbys_failed(draft, group, member, started_ns)


def _have_new_standbys_failed(
    draft: ServiceDraft, group: Group, primary: GroupMember, started_ns: int
) -> bool:
    """Return whether replacing the standbys has not helped, so the primary may be at fault."""
    standbys = [member for member in group.list_others(primary) if not _is_absent(group, member)]
    if not standbys or any(_is_outdated(group, member) for member in standbys):
        return False
    times_ns = [m.task.meta.created_ns for m in standbys if not m.task.attempt]
    return not draft.wait_until(max([started_ns, *times_ns]) + STUCK_NS)


def _needs_no_turn(draft: ServiceDraft, group: Group, member: GroupMember, started_ns: int) -> bool:
    """Return whether a slot gets its replacement regardless of the other slots."""
    is_wanted = member.slot in group.wanted_slots
    if is_replication_group(draft.service.spec):
        is_converted = is_wanted and not is_group_task(member.task)
        return is_converted or may_repair(draft, group, member, started_ns)
    # A group that dissolves removes no member before the replacements are prepared.
    return is_wanted and (bool(group.surplus) or may_repair(draft, group, member, started_ns))


def _replace_next(
    draft: ServiceDraft,
    group: Group,
    due: list[GroupMember],
    outdated: Mapping[SlotKey, list[Task]],
) -> None:
    if any(try_reload(draft, outdated[member.slot], draft.service) for member in due):
        return
    has_handover = bool(list_handovers(draft, draft.tasks))
    is_primary_next = all(map(is_ready, due)) and _would_restore_password(group)
    for member in [member for member in due if member.is_primary == is_primary_next] or due:
        hold = find_hold(group, member)
        if hold is not None and hold.candidate is None:
            record_hold(draft, member, hold)
        # A member that is not ready must not queue behind a handover that waits for it.
        elif not (has_handover and is_ready(member)):
            _replace(draft, member, outdated[member.slot])
            return


def _would_restore_password(group: Group) -> bool:
    """Return whether a switchover would set the password that a rollback gives the clients."""
    status, candidate = group.service.update_status, choose_candidate(group)
    if status is None or status.State != UpdateState.ROLLBACK_STARTED or candidate is None:
        return False
    return lacks_password(candidate.task) and not _is_outdated(group, candidate)


def _replace(draft: ServiceDraft, member: GroupMember, tasks: list[Task]) -> None:
    if tasks:
        replace_stop_first(draft, tasks)
    else:
        draft.create(draft.initial_state(draft.slots()[member.slot]), slot=member.slot)


def _is_outdated(group: Group, member: GroupMember) -> bool:
    return needs_update(group.service, member.task, group.nodes.get(member.task.node_id))


def _is_updated(group: Group, member: GroupMember, started_ns: int) -> bool:
    task = member.task
    changed_ns = task.meta.created_ns if task.reload is None else task.reload.requested_ns
    return changed_ns >= started_ns and not _is_outdated(group, member)


def _is_absent(group: Group, member: GroupMember) -> bool:
    """Return whether a member lacks its node, which says nothing about its spec."""
    is_lost = group.is_unreported(member) and not group.may_serve_unseen(member)
    return is_lost or is_refused_by_scheduler(member.task)


def _is_unproven(group: Group, member: GroupMember) -> bool:
    # A reload stops nothing, and a standby may sync only once all members have the new secret.
    return member.task.reload is None and not is_ready(member) and not _is_absent(group, member)


def _is_monitored(draft: ServiceDraft, member: GroupMember, policy: UpdateSettings) -> bool:
    if is_reloading(member.task):
        return member.is_up
    until_ns = get_ready_ns(member.task) + max(policy.delay_ns, policy.monitor_ns)
    return not is_rolling_back_immediately(draft.service) and draft.wait_until(until_ns)
