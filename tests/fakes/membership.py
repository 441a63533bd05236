"""Members of raft as a test sets them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

from msgspec.structs import replace

from manager.core.member import RaftMember


def member(number: int, node_id: str, **changes: object) -> RaftMember:
    """Return a reachable voter at 10.0.0.<number>:2377."""
    usual = RaftMember(
        raft_id=number, node_id=node_id, address=f"10.0.0.{number}:2377", is_reachable=True
    )
    return replace(usual, **changes)


class FakeMembership:
    """Fulfils `Members`; changes happen at once, unless `refusal` is set.

    `on_removal` is what happens in the cluster while a member is taken out.
    """

    def __init__(self, members: Sequence[RaftMember] = ()) -> None:
        self.members = list(members)
        self.transfers = 0
        self.refusal: Exception | None = None
        self.on_removal: Callable[[], Awaitable[None]] | None = None

    def list_local(self) -> Sequence[RaftMember]:
        """Return what the log has: nothing of who is reachable."""
        return [replace(member, is_reachable=None) for member in self.members]

    async def list_from_leader(self) -> Sequence[RaftMember]:
        """Return all of it."""
        return list(self.members)

    async def remove(self, raft_id: int) -> None:
        """Take a member out."""
        if self.refusal is not None:
            raise self.refusal
        self.members = [member for member in self.members if member.raft_id != raft_id]
        if self.on_removal is not None:
            await self.on_removal()

    async def transfer_leadership(self) -> None:
        """Count."""
        self.transfers += 1
