"""The status of the local Raft member."""

from __future__ import annotations

from dataclasses import dataclass

from manager.raft.core.status import MemberStatus
from manager.raft.leader_tracker import LeaderState
from manager.raft.members import RaftMember


@dataclass(frozen=True, slots=True)
class ConsensusStatus:
    """One member's view: the Raft core's status, the leader, and the members.

    snapshot_index:  the last entry that the newest snapshot contains.
    leader_round_trip_s:  0 on the leader, and without one.
    saturated_peers:      the members whose links are too slow for this member's entries.
    deposition_ages_s:    the time since each loss of leadership that was no transfer.
    """

    raft_id: int
    raft: MemberStatus
    leader_state: LeaderState
    members: tuple[RaftMember, ...]
    snapshot_index: int
    leader_round_trip_s: float = 0.0
    saturated_peers: tuple[int, ...] = ()
    deposition_ages_s: tuple[float, ...] = ()

    @property
    def term(self) -> int:
        """The current term."""
        return self.raft.hard_state.term

    @property
    def commit_index(self) -> int:
        """The last entry that is known to be committed."""
        return self.raft.hard_state.commit

    @property
    def applied_index(self) -> int:
        """The last entry that this member has applied."""
        return self.raft.applied

    @property
    def last_index(self) -> int:
        """The last entry of this member's log."""
        return self.raft.last_index
