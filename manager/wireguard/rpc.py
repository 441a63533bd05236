"""The WireGuard gRPC service: nodes watch their peers, and report their keys and routes."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

import msgspec

from manager.caller import caller
from manager.raft.proposals import NotLeader
from manager.wireguard.loop import WireGuardLoop
from protos.skep.v1.dispatcher_pb2 import ApiValue
from protos.skep.v1.wireguard_pb2 import WireGuardReportResponse
from skep.api.errors import InvalidArgument
from skep.api.types.wireguard_sync import MAX_REPORT_BYTES, WireGuardReport, WireGuardWatchRequest
from skep.transport.server import FeedResponse, ServerCall

T = TypeVar("T")


class WireGuardService:
    """Serves only on the leader; `get_loop` returns None on a follower."""

    def __init__(self, get_loop: Callable[[], WireGuardLoop | None]) -> None:
        self._get_loop = get_loop

    def Watch(self, request: ApiValue, context: ServerCall) -> FeedResponse[bytes]:
        """Send the caller its peers, and then their changes. Errors: NoSession, NotLeader."""
        watch = _decode(request, WireGuardWatchRequest)
        feed = self._require_loop().watch(caller().node_id, watch, context.connection.peer_host)
        return FeedResponse(feed, lambda update: [ApiValue(version=1, msgpack=update)])

    async def Report(self, request: ApiValue, context: ServerCall) -> WireGuardReportResponse:
        """Record the caller's report. Errors: NoSession, NotLeader, InvalidArgument."""
        await self._require_loop().report(caller().node_id, _decode(request, WireGuardReport))
        return WireGuardReportResponse()

    def _require_loop(self) -> WireGuardLoop:
        if (loop := self._get_loop()) is None:
            raise NotLeader
        return loop


def _decode(value: ApiValue, message_type: type[T]) -> T:
    if len(value.msgpack) > MAX_REPORT_BYTES:
        raise InvalidArgument(f"a {message_type.__name__} may have {MAX_REPORT_BYTES} bytes")
    try:
        return msgspec.msgpack.decode(value.msgpack, type=message_type)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise InvalidArgument(f"invalid {message_type.__name__}: {error}") from error
