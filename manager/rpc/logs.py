"""Logs of tasks: nodes receive orders and send output; other managers read it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from typing import Any

import grpc.aio

from api.types.logs import LogPosition
from manager.core.logs.selection import LogSelector
from manager.loops.log_broker import LogBroker, PublishedLogs, SubscriptionMessage
from manager.ports.outcomes import NotLeader
from manager.rpc.auth import caller
from protos.log_options import (
    from_wire,
    positions_from_wire,
    positions_to_wire,
    to_wire,
)
from protos.skep.v1.logs_pb2 import (
    LogsListenRequest,
    LogsOrder,
    LogsPiece,
    LogsPublishRequest,
    LogsPublishResponse,
    LogsRequest,
)
from protos.skep.v1.logs_pb2_grpc import LogsServicer

# Larger than a reader's buffer, so that output and position always arrive together.
_PIECE_BYTES = 2 << 20

Context = grpc.aio.ServicerContext[Any, Any]


class LogsService(LogsServicer):
    """Serves while this manager leads; `broker` is None otherwise."""

    def __init__(self, broker: Callable[[], LogBroker | None]) -> None:
        self._broker = broker

    async def Read(self, request: LogsRequest, context: Context) -> AsyncIterator[LogsPiece]:
        """Send the requested logs. Errors: NotLeader."""
        selection = LogSelector(frozenset(request.service_ids), frozenset(request.task_ids))
        known = positions_from_wire(request.positions)
        reading = self._led().read(selection, from_wire(request.options), known)
        async for passage in reading:
            data, moved = passage.data, positions_to_wire(passage.positions)
            for start in range(0, len(data), _PIECE_BYTES):
                is_last = start + _PIECE_BYTES >= len(data)
                piece = data[start : start + _PIECE_BYTES]
                yield LogsPiece(data=piece, positions=moved if is_last else [])

    async def Listen(
        self, request: LogsListenRequest, context: Context
    ) -> AsyncIterator[LogsOrder]:
        """Send the caller's node its orders for logs. Errors: NoSession, NotLeader."""
        async for order in self._led().listen(caller().node_id, request.session_id):
            yield _to_wire(order)

    async def Publish(
        self, requests: AsyncIterator[LogsPublishRequest], context: Context
    ) -> LogsPublishResponse:
        """Receive output of the caller's node for one reading. Errors: NobodyReads, NotLeader."""
        await self._led().take_sent(caller().node_id, _pieces(requests))
        return LogsPublishResponse()

    def _led(self) -> LogBroker:
        broker = self._broker()
        if broker is None:
            raise NotLeader
        return broker


def _to_wire(order: SubscriptionMessage) -> LogsOrder:
    return LogsOrder(
        reading_id=order.reading_id,
        options=to_wire(order.options),
        task_ids=order.task_ids,
        close=order.is_close,
        positions=positions_to_wire(order.positions),
    )


async def _pieces(requests: AsyncIterator[LogsPublishRequest]) -> AsyncIterator[PublishedLogs]:
    async for request in requests:
        position = None
        if request.HasField("position"):
            position = LogPosition(request.position.moment_ns, request.position.count)
        yield PublishedLogs(
            request.reading_id,
            request.session_id,
            request.data,
            request.problem,
            request.position.task_id,
            position,
        )
