"""The interface for listing and changing the Raft membership."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from manager.raft.core.managers import RaftMember

__all__ = ["RaftMember", "RaftMembers"]


class RaftMembers(Protocol):
    """The cluster's Raft members. Only the leader can change the membership."""

    def list_local(self) -> Sequence[RaftMember]:
        """Return the members in this manager's log, including learners."""
        ...

    async def list_from_leader(self) -> Sequence[RaftMember]:
        """Return the leader's member list, or the local list if the leader does not respond."""
        ...

    async def remove(self, raft_id: int) -> None:
        """Remove a member; return once this is committed.

        Errors:  NotLeader; Conflict while another change is in progress.
        """
        ...

    async def transfer_leadership(self) -> None:
        """Transfer leadership to a suitable member. Errors: Unavailable if none takes over."""
        ...
