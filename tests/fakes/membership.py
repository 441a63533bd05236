"""A fake of `RaftMembers`, with members that the test sets."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

from msgspec.structs import replace

from manager.raft.core.managers import RaftMember


def member(number: int, node_id: str, **changes: object) -> RaftMember:
    """Return a reachable voter at 10.0.0.<number>:2377."""
    default = RaftMember(
        raft_id=number, node_id=node_id, address=f"10.0.0.{number}:2377", is_reachable=True
    )
    return replace(default, **changes)


class FakeMembership:
    """Implements `RaftMembers`; changes apply immediately, unless `refusal` is set.

    `on_removal` runs while a member is being removed.
    """

    def __init__(self, members: Sequence[RaftMember] = ()) -> None:
        self.members = list(members)
        self.transfers = 0
        self.refusal: Exception | None = None
        self.on_removal: Callable[[], Awaitable[None]] | None = None

    def list_local(self) -> Sequence[RaftMember]:
        """Return the members without their reachability, as a follower's log has them."""
        return [replace(member, is_reachable=None) for member in self.members]

    async def list_from_leader(self) -> Sequence[RaftMember]:
        """Return the members with their reachability."""
        return list(self.members)

    async def remove(self, raft_id: int) -> None:
        """Remove a member."""
        if self.refusal is not None:
            raise self.refusal
        self.members = [member for member in self.members if member.raft_id != raft_id]
        if self.on_removal is not None:
            await self.on_removal()

    async def transfer_leadership(self) -> None:
        """Count the call."""
        self.transfers += 1
