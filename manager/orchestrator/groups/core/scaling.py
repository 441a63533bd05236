"""Add and remove the members of a group, without losing an acknowledged write.

    switch over to a slot that stays ──► remove one member ──► its node confirms the stop
                  ▲──────────────────────────────────────────────────────┘

The primary is checked again before each removal. So if the surplus members take over together, the
last of them stays, and hands their writes back. Alone, it cannot acknowledge any.

A group *dissolves* when its service loses the role probe. The tasks of the new spec are prepared
first, and are held in READY until the surplus members have gone.
"""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.replicated import is_filled, remove_slot
from manager.orchestrator.groups.core.group import Group, get_planned_group, is_ready
from manager.orchestrator.groups.core.rule import (
    Hold,
    hold_for_member,
    hold_for_primary,
    hold_for_switchover,
    hold_for_user,
    hold_until_ready,
    hold_until_settled,
)
from manager.orchestrator.groups.core.stops import apply_hold, list_unprepared
from manager.state.queries.replication import GroupMember, is_group_task, is_replication_group
from manager.state.queries.task_state import is_active
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.databases import FAILOVER
from skep.api.labels.table.replication import REPLICATION_SWITCHOVER
from skep.api.types.services import ServiceSpec


def scale_group(draft: ServiceDraft) -> None:
    """Fill the wanted slots, and remove the other slots once the group can spare them."""
    group = get_planned_group(draft)
    slots = draft.slots()
    for slot in sorted(group.wanted_slots):
        if slot not in slots or not is_filled(draft, slots[slot]):
            draft.create(draft.initial_state(slots.get(slot, ())), slot=slot)
    group = get_planned_group(draft)
    if not group.wanted_slots:  # the record keeps the slots that have the data
        _remove(draft, group.surplus)
    elif not group.has_surplus_data:
        _remove_unused_members(draft, group)
    elif _are_replacements_prepared(draft, group):
        _remove_next_member(draft, group)


def check_end_is_meant(old: ServiceSpec, new: ServiceSpec) -> None:
    """Reject a service update that ends a group only by omission. Errors: InvalidSpec.

    The spec may equal the previous one without being a rollback: Docker's client drops `x-skep`.
    """
    is_ending = is_replication_group(old) and not is_replication_group(new)
    if is_ending and FAILOVER.find(new.Labels) is not False:
        raise InvalidSpec(
            f"this update would end the replication group {old.Name}, and so its failover. "
            "`docker stack deploy` ignores `x-skep`: use `skep stack deploy`. To end the group "
            f"with this command, give the service the label {FAILOVER}=false"
        )


def is_shrinking(group: Group) -> bool:
    """Return whether surplus members may still run, or may still take over together."""
    if any(is_group_task(member.task) for member in group.surplus):
        return True
    return len(group.departing) > 1 or not all(map(group.is_unreported, group.departing))


def explain_dissolution_wait(group: Group) -> str:
    """Return what the tasks of a dissolving group's new spec wait for; "" if they may start."""
    if is_replication_group(group.service.spec):
        return ""
    staying = [member.task for member in group.members if member.slot in group.wanted_slots]
    if group.has_surplus_data and not any(is_group_task(t) and is_active(t) for t in staying):
        return (
            "the replication group, since another member may have newer data: run the service as "
            f"a group of {len(group.record.data_slots)} again, and then repeat this change"
        )
    is_waiting = group.has_surplus_data or is_shrinking(group)
    return "the other members to leave the replication group" if is_waiting else ""


def _remove_unused_members(draft: ServiceDraft, group: Group) -> None:
    """Remove members that were never ready, unless several of them may have taken over unseen."""
    unreported = [*filter(group.is_unreported, group.surplus)]
    if len(unreported) > 1:
        apply_hold(draft, unreported[0], hold_for_member(group, unreported[0]))
    elif hold := _hold_for_first_reports(group):
        apply_hold(draft, group.surplus[0], hold)
    else:
        _remove(draft, group.surplus)


def _hold_for_first_reports(group: Group) -> Hold | None:
    """Wait for the nodes that have just returned. Restarted members have nothing to report."""
    return hold_until_settled(group, [m for m in group.surplus if m.is_up or not m.task.attempt])


def _are_replacements_prepared(draft: ServiceDraft, group: Group) -> bool:
    if is_replication_group(draft.service.spec):
        return True
    return draft.view.waits_only_for_group and not list_unprepared(draft, group)


def _remove_next_member(draft: ServiceDraft, group: Group) -> None:
    surplus = sorted(group.surplus, key=lambda m: (not m.is_primary, is_ready(m), -m.slot))
    if hold := _find_removal_hold(group, surplus):
        apply_hold(draft, (surplus or group.members)[0], hold)
        return
    _remove(draft, surplus[:1])
    if len(surplus) <= 1:
        slots = tuple(slot for slot in group.record.data_slots if slot in group.wanted_slots)
        draft.group = replace(group.record, data_slots=slots)


def _find_removal_hold(group: Group, surplus: list[GroupMember]) -> Hold | None:
    if group.departing:
        return hold_for_member(group, group.departing[0])
    # A member that is told to stop can no longer hand back the writes that it has taken unseen.
    if unreported := [*filter(group.is_unreported, surplus)]:
        return hold_for_member(group, unreported[0])
    staying = [member for member in group.members if member.slot in group.wanted_slots]
    if hold := hold_until_ready(group, staying):
        return hold
    if group.primary is None:
        return hold_for_primary(group)
    if group.primary in staying:
        return None
    reason = (
        f"waits until {staying[0].task.slot_name} is the primary: move the role by hand, or give "
        f"the group the label {REPLICATION_SWITCHOVER}"
    )
    return hold_for_switchover(group) or hold_for_user(reason)


def _remove(draft: ServiceDraft, members: list[GroupMember]) -> None:
    for member in members:
        remove_slot(draft, draft.slots()[member.slot])
