"""The interface for querying the Raft status that each manager reports for itself."""

from __future__ import annotations

from typing import Protocol

from msgspec import Struct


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
