"""The Logs gRPC service: nodes receive subscriptions and publish logs; followers read logs."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from typing import Final

from manager.caller import Caller
from manager.feature import on_leader, upload_on_leader
from manager.logs.broker import LogBroker, PublishedLogs
from manager.logs.core.selection import LogSelector
from manager.loops.term import Term
from manager.tunnel.broker import DialMessage, NodeBroker, Order
from protos import calls
from protos.log_options import (
    from_wire,
    kept_from_wire,
    kept_to_wire,
    positions_from_wire,
    positions_to_wire,
    to_wire,
)
from protos.skep.v1.logs_pb2 import (
    DialTarget,
    LogsListenRequest,
    LogsOrder,
    LogsPiece,
    LogsPublishRequest,
    LogsRequest,
)
from skep.api.types.monitoring.logs import LogPosition
from skep.transport.server import FeedResponse

# Larger than the log broker's buffer for one reader, so that a chunk of output and its log
# positions normally fit in one message.
_MAX_MESSAGE_BYTES = 2 << 20


async def read(term: Term, caller: Caller, request: LogsRequest) -> AsyncIterator[LogsPiece]:
    """Send the requested logs."""
    selector = LogSelector(
        frozenset(request.service_ids),
        frozenset(request.task_ids),
        kept_from_wire(request.kept),
        frozenset(request.kept_node_ids),
    )
    start_positions = positions_from_wire(request.positions)
    chunks = term.get(LogBroker).read(selector, from_wire(request.options), start_positions)
    async for chunk in chunks:
        data, positions = chunk.data, positions_to_wire(chunk.positions)
        for start in range(0, len(data), _MAX_MESSAGE_BYTES):
            is_last = start + _MAX_MESSAGE_BYTES >= len(data)
            part = data[start : start + _MAX_MESSAGE_BYTES]
            yield LogsPiece(data=part, positions=positions if is_last else [])


def watch_orders(term: Term, caller: Caller, request: LogsListenRequest) -> FeedResponse[Order]:
    """Stream log and dial requests to the caller's node. Errors: NoSession."""
    nodes = term.get(NodeBroker)
    orders = nodes.listen(caller.node_id, request.session_id, can_dial=request.can_dial)
    return FeedResponse(orders, _order_to_wire)


async def publish(term: Term, caller: Caller, requests: AsyncIterator[LogsPublishRequest]) -> None:
    """Receive log output from the caller's node. Errors: SubscriptionClosed."""
    await term.get(LogBroker).publish(caller.node_id, _decode_published_logs(requests))


HANDLERS: Final = (
    on_leader(calls.READ_LOGS, read),
    on_leader(calls.WATCH_ORDERS, watch_orders),
    upload_on_leader(calls.PUBLISH_LOGS, publish),
)


def _order_to_wire(message: Order) -> Iterator[LogsOrder]:
    if isinstance(message, DialMessage):
        yield LogsOrder(dial=DialTarget(manager_id=message.manager_id, address=message.address))
        return
    yield LogsOrder(
        reading_id=message.reading_id,
        options=to_wire(message.options),
        task_ids=message.task_ids,
        close=message.is_close,
        positions=positions_to_wire(message.positions),
        kept=kept_to_wire(message.kept),
    )


async def _decode_published_logs(
    requests: AsyncIterator[LogsPublishRequest],
) -> AsyncIterator[PublishedLogs]:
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
            request.watermark_ns,
        )
