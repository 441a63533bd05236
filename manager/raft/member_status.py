"""The Raft status that managers report, including saturated links and recent leadership losses."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Protocol

from msgspec import Struct

from manager.raft.core.status import MemberStatus
from manager.raft.leader_tracker import LeaderState
from manager.raft.members import RaftMember
from manager.raft.transport.interface import LinkSample

_SATURATED_AFTER_S = 2.0
_SATURATION_TTL_S = 10.0
_MAX_LEADERSHIP_LOSSES = 16


@dataclass(frozen=True, slots=True)
class ConsensusStatus:
    """One member's view of the cluster: the Raft core's status, the leader, and the members.

    snapshot_index:  the last entry that the newest snapshot contains.
    leader_round_trip_s:  0 on the leader, or if there is no leader.
    saturated_peers:      the members whose links cannot keep up with replication.
    deposition_ages_s:    the time since each step-down as leader, excluding transfers.
    """

    raft_id: int
    raft: MemberStatus
    leader_state: LeaderState
    members: tuple[RaftMember, ...]
    snapshot_index: int
    leader_round_trip_s: float = 0.0
    saturated_peers: tuple[int, ...] = ()
    deposition_ages_s: tuple[float, ...] = ()
    is_disk_hung: bool = False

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
    `time_ns` is its cluster time; 0 if it does not trust it, or is older than 0.5.0.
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
    is_disk_hung: bool = False
    time_ns: int = 0


class StatusSource(Protocol):
    """Reads the status of managers."""

    def local_status(self) -> RaftMemberStatus:
        """Return this manager's status."""
        ...

    async def remote_status(self, address: str) -> RaftMemberStatus:
        """Return the status of the manager at this address. Errors: Unavailable."""
        ...


class LinkHistory:
    """Tracks saturated links, and the times at which this member lost leadership."""

    def __init__(self) -> None:
        self._backlog_since_s: dict[int, float] = {}
        self._saturated_at_s: dict[int, float] = {}
        self._leadership_losses_s: deque[float] = deque(maxlen=_MAX_LEADERSHIP_LOSSES)

    def record_links(self, links: Mapping[int, LinkSample], now_s: float) -> None:
        """Record a sample of all links, by Raft id."""
        self._backlog_since_s = {
            peer: self._backlog_since_s.get(peer, now_s)
            for peer, link in links.items()
            if link.has_backlog
        }
        self._saturated_at_s = {
            peer: at_s
            for peer, at_s in self._saturated_at_s.items()
            if now_s - at_s < _SATURATION_TTL_S
        }
        for peer, since_s in self._backlog_since_s.items():
            if now_s - since_s >= _SATURATED_AFTER_S:
                self._saturated_at_s[peer] = now_s

    def record_leadership_loss(self, now_s: float) -> None:
        """Record that this member has lost leadership, other than by a transfer."""
        self._leadership_losses_s.append(now_s)

    def list_saturated_peers(self) -> tuple[int, ...]:
        """Return the members whose links recently had a backlog for `_SATURATED_AFTER_S`."""
        return tuple(sorted(self._saturated_at_s))

    def list_leadership_loss_ages_s(self, now_s: float) -> tuple[float, ...]:
        """Return the time since each of this member's recent losses of leadership."""
        return tuple(now_s - at_s for at_s in self._leadership_losses_s)
