"""The managers of the cluster as Raft members, and how the leader sees them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from manager.core.member import RaftMember

__all__ = ["RaftMember", "RaftMembers"]


class RaftMembers(Protocol):
    """The membership. Only the leader changes it."""

    def list_local(self) -> Sequence[RaftMember]:
        """Return the members in this manager's log, including learners."""
        ...

    async def list_from_leader(self) -> Sequence[RaftMember]:
        """Return the members as the leader sees them; the local list if it does not respond."""
        ...

    async def remove(self, raft_id: int) -> None:
        """Remove a member; return once this is committed.

        Errors:  NotLeader; Conflict while another change is in progress.
        """
        ...

    async def transfer_leadership(self) -> None:
        """Transfer leadership to a suitable member. Errors: Unavailable if none takes over."""
        ...
