"""The states of a switchover. Only the role probe decides whether it has worked.

    requested ──► the command has ended ──► failed ──► requested again, if it is still needed
        │                   │                  │
        └───────────────────┴──────────────────┴──► done: another task is the primary

An attempt is *open* until it has failed or is done. No member stops meanwhile, since any of them
may be about to become the primary.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.core.dirty import needs_update
from manager.orchestrator.groups.core.group import Group, is_ready
from manager.state.objects.group import GroupRecord, Switchover
from manager.state.queries.node_status import may_keep_tasks
from manager.state.queries.replication import GroupMember, is_group_task
from skep.api.types.data.volume_steps import SWITCHOVER_TIMEOUT_S
from skep.process.times import SECOND_NS

_EFFECT_TIMEOUT_NS: Final = 15 * SECOND_NS
"""How long the roles may take to change after the command has ended."""
_REQUEST_TIMEOUT_NS: Final = 3 * SWITCHOVER_TIMEOUT_S * SECOND_NS
_NO_EFFECT: Final = "the role has not moved"


def get_deadline_ns(switchover: Switchover) -> int:
    """Return the time at which an attempt has failed."""
    if switchover.ended_ns:
        return switchover.ended_ns + _EFFECT_TIMEOUT_NS
    return switchover.requested_ns + _REQUEST_TIMEOUT_NS


def is_done(group: Group, switchover: Switchover) -> bool:
    """Return whether another task has become the primary."""
    return group.primary is not None and group.primary.task.id != switchover.task_id


def find_open_switchover(group: Group) -> Switchover | None:
    """Return the attempt that may still move the role."""
    switchover = group.record.switchover
    if switchover is None or is_done(group, switchover):
        return None
    return switchover if group.now_ns < get_deadline_ns(switchover) else None


def choose_candidate(group: Group, avoided_slots: Collection[int] = ()) -> GroupMember | None:
    """Return the synced standby that is least likely to stop soon; None if none can take over."""
    last = group.record.switchover

    def rank(member: GroupMember) -> tuple[bool, ...]:
        node = group.nodes[member.task.node_id]
        return (
            member.slot in avoided_slots or not may_keep_tasks(node),
            needs_update(group.service, member.task, node),
            last is not None and last.candidate_slot == member.slot,
        )

    standbys = (m for m in group.members if is_ready(m) and not m.is_primary)
    candidates = (m for m in standbys if m.slot in group.wanted_slots and is_group_task(m.task))
    return min(candidates, key=rank, default=None) if group.record.command else None


def request_switchover(group: Group, primary: GroupMember, candidate: GroupMember) -> GroupRecord:
    """Return a group's record with a new attempt."""
    last, task_id = group.record.switchover, primary.task.id
    switchover = Switchover(
        task_id=task_id,
        candidate_slot=candidate.slot,
        requested_ns=group.now_ns,
        error=(last.error or _NO_EFFECT) if last and last.task_id == task_id else "",
    )
    return replace(group.record, switchover=switchover)
