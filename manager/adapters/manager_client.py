"""Requests to another manager over gRPC: forwarded ones, and its status."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass

import grpc.aio

from manager.core.member import RaftMember
from manager.core.store.state import FIRST_SCHEMA
from manager.ports.leadership import ApiRequest, ApiResponse
from manager.ports.manager_status import LocalStatus
from manager.ports.outcomes import NotDone, OutcomeUnknown, Unreachable
from manager.rpc.membership import from_wire
from protos.errors import from_status
from protos.skep.v1.control_pb2 import Header, HttpRequest, StatusRequest, StatusResponse
from protos.skep.v1.control_pb2_grpc import ControlStub
from protos.skep.v1.membership_pb2 import ListRequest
from protos.skep.v1.membership_pb2_grpc import MembershipStub

# A leader that takes longer to connect will soon lose its role.
CONNECT_LIMIT_S = 2.0
STATUS_LIMIT_S = 2.0

# gRPC's message when there was no connection to send the call on.
_NEVER_SENT = "failed to connect to all addresses"

OpenChannel = Callable[[str], grpc.aio.Channel]


class ManagerClient:
    """Keeps one channel per manager. Call `reset` after a change of certificates."""

    def __init__(self, open_channel: OpenChannel) -> None:
        self._open = open_channel
        self._links: dict[str, _Link] = {}

    async def connect(self, address: str) -> None:
        """Connect to the manager at this address. Errors: Unreachable."""
        async with self._link(address) as channel:
            try:
                async with asyncio.timeout(CONNECT_LIMIT_S):
                    await channel.channel_ready()
            except TimeoutError as error:
                raise Unreachable(address) from error

    async def forward(self, address: str, request: ApiRequest) -> ApiResponse:
        """Have the manager at this address serve the request.

        Errors:  NotLeader, Unreachable: nothing was done; OutcomeUnknown if the connection broke
                 afterwards.
        """
        async with self._link(address) as channel:
            try:
                answer = await ControlStub(channel).Forward(_to_wire(request))
            except grpc.aio.AioRpcError as error:
                raise _failure(address, error) from error
        headers = tuple((header.name.encode(), header.value.encode()) for header in answer.headers)
        return ApiResponse(answer.status, headers, answer.body)

    async def status(self, address: str) -> LocalStatus:
        """Return a manager's own status. Errors: Unreachable."""
        async with self._link(address) as channel:
            try:
                found: StatusResponse = await ControlStub(channel).Status(
                    StatusRequest(), timeout=STATUS_LIMIT_S, wait_for_ready=True
                )
            except grpc.aio.AioRpcError as error:
                raise Unreachable(address) from error
        return LocalStatus(
            node_id=found.node_id,
            raft_id=found.raft_id,
            term=found.term,
            leader=found.leader,
            commit_index=found.commit_index,
            applied_index=found.applied_index,
            version=found.version,
            schema=found.schema or FIRST_SCHEMA,
        )

    async def members(self, address: str) -> Sequence[RaftMember]:
        """Return the members as a manager sees them. Errors: Unreachable."""
        async with self._link(address) as channel:
            try:
                found = await MembershipStub(channel).List(ListRequest(), timeout=STATUS_LIMIT_S)
            except grpc.aio.AioRpcError as error:
                raise Unreachable(address) from error
        return [from_wire(member) for member in found.members]

    async def reset(self) -> None:
        """Replace all channels, so that new calls use the present certificates.

        Calls in progress continue.
        """
        links, self._links = self._links, {}
        for link in links.values():
            link.is_retired = True
            await link.close_if_idle()

    @asynccontextmanager
    async def _link(self, address: str) -> AsyncIterator[grpc.aio.Channel]:
        link = self._links.get(address)
        if link and not link.users and link.channel.get_state() is grpc.ChannelConnectivity.IDLE:
            # It has lost its connection, and would first try the address that the name had then.
            await self._links.pop(address).channel.close(None)
            link = self._links.get(address)
        if link is None:
            link = self._links[address] = _Link(self._open(address))
        link.users += 1
        try:
            yield link.channel
        finally:
            link.users -= 1
            await link.close_if_idle()


@dataclass(slots=True)
class _Link:
    """A channel and the number of calls that use it."""

    channel: grpc.aio.Channel
    users: int = 0
    is_retired: bool = False

    async def close_if_idle(self) -> None:
        if self.is_retired and not self.users:
            await self.channel.close(None)


def _failure(address: str, error: grpc.aio.AioRpcError) -> NotDone | OutcomeUnknown:
    """Return the error that tells whether a failed call to the leader may have changed anything."""
    failure = from_status(error)
    if isinstance(failure, NotDone):
        return failure
    if _NEVER_SENT in (error.details() or ""):
        return Unreachable(address)
    return OutcomeUnknown()


def _to_wire(request: ApiRequest) -> HttpRequest:
    return HttpRequest(
        method=request.method,
        path=request.path,
        query=request.query.decode("latin-1"),
        headers=[
            Header(name=name.decode("latin-1"), value=value.decode("latin-1"))
            for name, value in request.headers
        ],
        body=request.body,
    )
