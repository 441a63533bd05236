"""The orchestrator's record of a replication group, which is stored in the group's service."""

from __future__ import annotations

from msgspec import Struct, field


class Switchover(Struct, frozen=True, gc=False, kw_only=True):
    """An attempt to hand the primary's role to the member in `candidate_slot`.

    task_id:   the primary's task, in which the command runs.
    ended_ns:  when the command ended; 0 until then.
    error:     why this attempt, or the attempt before it, has failed.
    """

    task_id: str
    candidate_slot: int
    requested_ns: int
    ended_ns: int = 0
    error: str = ""


class MemberWait(Struct, frozen=True, gc=False):
    """Why a member may not stop yet. A wait that `is_stuck` may need the user to act."""

    reason: str
    is_stuck: bool = False


class GroupRecord(Struct, frozen=True, gc=False, kw_only=True):
    """The facts about a group that its tasks do not show. It lasts until the last member stops.

    data_slots:  the slots that may have acknowledged writes which the other slots lack.
    command:     the switchover command, which is still needed after its label is removed.
    outage_ns:   since when the group has had no primary, or no synced standby; otherwise 0.
    waits:       the planned stops that are held back, by task id.
    """

    data_slots: tuple[int, ...] = ()
    command: str = ""
    outage_ns: int = 0
    switchover: Switchover | None = None
    waits: dict[str, MemberWait] = field(default_factory=dict)
