"""The status of the local Raft member, and the interface for querying that of each manager."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from msgspec import Struct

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


class RaftMemberStatus(Struct, frozen=True, kw_only=True):
    """The Raft status that a manager reports for itself.

    `leader` is a Raft id, 0 for none; `schema` is the newest store schema that the manager reads.
    """

    node_id: str
    raft_id: int
    term: int
    leader: int
    commit_index: int
    applied_index: int
    version: str
    schema: int
    auto_unlock_error: str = ""
    lag_s: float = 0.0
    is_overloaded: bool = False
    leader_round_trip_s: float = 0.0
    saturated_peers: tuple[int, ...] = ()
    deposition_ages_s: tuple[float, ...] = ()


class StatusSource(Protocol):
    """Reads the status of managers."""

    def local_status(self) -> RaftMemberStatus:
        """Return this manager's status."""
        ...

    async def remote_status(self, address: str) -> RaftMemberStatus:
        """Return the status of the manager at this address. Errors: Unavailable."""
        ...
