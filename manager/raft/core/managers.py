"""Managers as Raft members, and whether one can be removed without losing the quorum."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct


class RaftMember(Struct, frozen=True, kw_only=True):
    """A manager as a member of the Raft cluster.

    is_reachable: whether the leader has heard from it recently, and it is not stalled; None if
                  unknown.
    is_stalled:   the leader has long seen it apply none of the entries that it lacks.
    match_index:  the highest log index known to be replicated on it; 0 if unknown.
    """

    raft_id: int
    node_id: str
    address: str
    is_leader: bool = False
    is_reachable: bool | None = None
    is_stalled: bool = False
    is_learner: bool = False
    match_index: int = 0


def can_remove_member(members: Sequence[RaftMember], raft_id: int) -> bool:
    """Return whether a quorum of the remaining voters is reachable from the leader.

    Learners have no vote, so any of them can be removed. Members of unknown state count as
    unreachable.
    """
    voters = [member for member in members if not member.is_learner]
    remaining = [member for member in voters if member.raft_id != raft_id]
    if len(remaining) == len(voters):
        return True
    reachable = sum(bool(member.is_reachable) for member in remaining)
    return reachable > len(remaining) // 2
