"""gRPC client of the Membership service: list, join and leave the Raft cluster."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from manager.raft.members import RaftMember
from manager.server.membership_rpc import from_wire
from manager.state.core.migrate import SCHEMA
from protos.skep.v1.membership_pb2 import JoinRequest, LeaveRequest, ListRequest
from skep.pki.manager_channel import OpenChannel
from skep.transport.channel import Stub

_TIMEOUT_S = 10.0


class MembershipClient:
    """Calls managers by address. Any manager serves `list`; the other calls need the leader."""

    def __init__(self, open_channel: OpenChannel) -> None:
        self._open_channel = open_channel

    async def list(self, address: str, timeout_s: float = _TIMEOUT_S) -> Sequence[RaftMember]:
        """Return the member list of the manager at `address`. Errors: Unavailable, Expired."""
        async with self._connect(address) as stub:
            response = await stub.List(ListRequest(), timeout=timeout_s)
        return [from_wire(member) for member in response.members]

    async def join(self, leader: str, raft_id: int, address: str) -> Sequence[RaftMember]:
        """Add this node as a Raft member, reachable at `address`; return all members.

        Errors:  NotLeader, NotDone, OutcomeUnknown (safe to retry), Conflict.
        """
        async with self._connect(leader) as stub:
            request = JoinRequest(raft_id=raft_id, address=address, schema=SCHEMA)
            response = await stub.Join(request, timeout=_TIMEOUT_S)
        return [from_wire(member) for member in response.members]

    async def leave(self, leader: str, raft_id: int) -> None:
        """Remove a member. Errors: NotLeader, NotDone, OutcomeUnknown, QuorumLoss."""
        async with self._connect(leader) as stub:
            await stub.Leave(LeaveRequest(raft_id=raft_id), timeout=_TIMEOUT_S)

    @asynccontextmanager
    async def _connect(self, address: str) -> AsyncIterator[Stub]:
        async with self._open_channel(address) as channel:
            yield Stub(channel, "skep.v1.Membership")
