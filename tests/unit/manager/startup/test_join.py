"""A manager joins through any reachable manager."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from manager.raft.core.managers import RaftMember
from manager.raft.members import MemberAddress
from manager.startup.join import join_cluster
from skep.api.errors import Unavailable
from tests.fakes.clock import FakeClock
from tests.fakes.membership import member
from tests.support.waiting import until

LOCAL_MEMBER = MemberAddress("new", "10.0.0.9:2377")


class FakeMembershipClient:
    """The methods of `MembershipClient` that a join uses, over managers by address."""

    def __init__(self, *members: RaftMember) -> None:
        self.members = {member.address: member for member in members}
        self.contacted: list[str] = []
        self.joined: list[str] = []

    async def list(self, address: str, _: float) -> Sequence[RaftMember]:
        self.contacted.append(address)
        if address not in self.members:
            raise Unavailable("gone")
        return [*self.members.values()]

    async def join(self, leader: str, raft_id: int, address: str) -> None:
        if not self.members[leader].is_leader:
            raise Unavailable("it leads no more")
        self.joined.append(f"{leader} {raft_id} {address}")


async def test_unreachable_manager_is_skipped() -> None:
    """The leader was demoted right after it had promoted this node."""
    cluster = FakeMembershipClient(member(2, "m2", is_leader=True))

    await join_cluster(cluster, ["10.0.0.1:2377", "10.0.0.2:2377"], 7, LOCAL_MEMBER, FakeClock())

    assert cluster.contacted == ["10.0.0.1:2377", "10.0.0.2:2377"]
    assert cluster.joined == ["10.0.0.2:2377 7 10.0.0.9:2377"]


async def test_managers_from_the_member_list_are_tried_too() -> None:
    cluster, clock = FakeMembershipClient(member(1, "m1"), member(2, "m2")), FakeClock()
    joining = asyncio.ensure_future(
        join_cluster(cluster, ["10.0.0.1:2377"], 7, LOCAL_MEMBER, clock)
    )
    await until(lambda: bool(clock._sleepers))
    cluster.members = {"10.0.0.2:2377": member(2, "m2", is_leader=True)}

    clock.advance(1)

    await joining
    assert cluster.joined == ["10.0.0.2:2377 7 10.0.0.9:2377"]
