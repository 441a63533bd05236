"""gRPC client for other managers: forwards API requests, and queries status and members."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass

from manager.raft.core.managers import RaftMember
from manager.raft.leadership import ApiRequest, ApiResponse
from manager.raft.member_status import RaftMemberStatus
from manager.raft.proposals import NotDone, OutcomeUnknown, Unreachable
from manager.server.membership_rpc import from_wire
from manager.state.core.state import FIRST_SCHEMA
from protos.skep.v1.control_pb2 import Header, HttpRequest, StatusRequest, StatusResponse
from protos.skep.v1.history_pb2 import HistoryMessage
from protos.skep.v1.membership_pb2 import ListRequest
from skep.api.access.principal import encode_principal
from skep.api.errors import SkepError
from skep.api.http.principals import build_author_header
from skep.pki.manager_channel import OpenChannel
from skep.transport.channel import Channel, NotConnected, Stub

# A leader that takes longer than this to accept a connection will soon lose leadership anyway.
_CONNECT_TIMEOUT_S = 2.0
_STATUS_TIMEOUT_S = 2.0
_HISTORY_TIMEOUT_S = 30.0


class ManagerClient:
    """Keeps one channel per manager. Call `reset` after a change of certificates."""

    def __init__(self, open_channel: OpenChannel) -> None:
        self._open_channel = open_channel
        self._channels: dict[str, _SharedChannel] = {}

    async def connect(self, address: str) -> None:
        """Connect to the manager at this address. Errors: Unreachable."""
        async with self._acquire(address) as channel:
            try:
                async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                    await channel.connect(wait_for_ready=True)
            except TimeoutError as error:
                raise Unreachable(address) from error

    async def forward(self, address: str, request: ApiRequest) -> ApiResponse:
        """Forward an API request to the manager at `address`; return its response.

        Errors:  NotLeader, Unreachable: the request had no effect. OutcomeUnknown: the connection
                 broke after the request was sent.
        """
        async with self._acquire(address) as channel:
            try:
                response = await Stub(channel, "skep.v1.Control").Forward(_to_wire(request))
            except SkepError as error:
                raise _classify_error(address, error) from None
        headers = tuple(
            (header.name.encode(), header.value.encode()) for header in response.headers
        )
        return ApiResponse(response.status, headers, response.body)

    async def status(self, address: str, timeout_s: float = _STATUS_TIMEOUT_S) -> RaftMemberStatus:
        """Return the Raft status of the manager at `address`. Errors: Unreachable."""
        async with self._acquire(address) as channel:
            try:
                response: StatusResponse = await Stub(channel, "skep.v1.Control").Status(
                    StatusRequest(), timeout=timeout_s, wait_for_ready=True
                )
            except SkepError as error:
                raise Unreachable(address) from error
        return RaftMemberStatus(
            node_id=response.node_id,
            raft_id=response.raft_id,
            term=response.term,
            leader=response.leader,
            commit_index=response.commit_index,
            applied_index=response.applied_index,
            version=response.version,
            schema=response.schema or FIRST_SCHEMA,
            auto_unlock_error=response.auto_unlock_error,
            lag_s=response.lag_s,
            is_overloaded=response.is_overloaded,
            leader_round_trip_s=response.leader_round_trip_s,
            saturated_peers=tuple(response.saturated_peers),
            deposition_ages_s=tuple(response.deposition_ages_s),
            time_ns=response.time_ns,
            is_disk_hung=response.is_disk_hung,
        )

    async def members(self, address: str) -> Sequence[RaftMember]:
        """Return the Raft member list of the manager at `address`. Errors: Unreachable."""
        async with self._acquire(address) as channel:
            try:
                response = await Stub(channel, "skep.v1.Membership").List(
                    ListRequest(), timeout=_STATUS_TIMEOUT_S
                )
            except SkepError as error:
                raise Unreachable(address) from error
        return [from_wire(member) for member in response.members]

    async def exchange_history(self, address: str, message: HistoryMessage) -> HistoryMessage:
        """Exchange steps of the history with the manager at `address`. Errors: SkepError."""
        async with self._acquire(address) as channel:
            response: HistoryMessage = await Stub(channel, "skep.v1.History").Exchange(
                message, timeout=_HISTORY_TIMEOUT_S
            )
        return response

    async def reset(self) -> None:
        """Replace all channels, so that new calls use the current certificates.

        Calls in progress continue.
        """
        channels, self._channels = self._channels, {}
        for shared in channels.values():
            shared.is_retired = True
            await shared.close_if_idle()

    @asynccontextmanager
    async def _acquire(self, address: str) -> AsyncIterator[Channel]:
        shared = self._channels.get(address)
        if shared is None:
            shared = self._channels[address] = _SharedChannel(self._open_channel(address))
        shared.active_calls += 1
        try:
            yield shared.channel
        finally:
            shared.active_calls -= 1
            await shared.close_if_idle()


@dataclass(slots=True)
class _SharedChannel:
    """A reference-counted channel. A retired channel is closed when its last call finishes."""

    channel: Channel
    active_calls: int = 0
    is_retired: bool = False

    async def close_if_idle(self) -> None:
        if self.is_retired and not self.active_calls:
            await self.channel.close()


def _classify_error(address: str, error: SkepError) -> NotDone | OutcomeUnknown:
    """Map a failed call to NotDone if it had no effect, otherwise to OutcomeUnknown."""
    if isinstance(error, NotDone):
        return error
    if isinstance(error, NotConnected):
        return Unreachable(address)
    return OutcomeUnknown()


def _to_wire(request: ApiRequest) -> HttpRequest:
    headers = (build_author_header(request.principal), *request.headers)
    return HttpRequest(
        method=request.method,
        path=request.path,
        query=request.query.decode("latin-1"),
        headers=[
            Header(name=name.decode("latin-1"), value=value.decode("latin-1"))
            for name, value in headers
        ],
        body=request.body,
        principal=encode_principal(request.principal),
    )
