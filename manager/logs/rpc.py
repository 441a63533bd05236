"""The Logs gRPC service: nodes receive subscriptions and publish logs; followers read logs."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator

from manager.caller import caller
from manager.logs.broker import LogBroker, PublishedLogs
from manager.logs.core.selection import LogSelector
from manager.raft.proposals import NotLeader
from manager.tunnel.broker import DialMessage, NodeBroker, Order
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
    LogsPublishResponse,
    LogsRequest,
)
from skep.api.types.logs import LogPosition
from skep.transport.server import FeedResponse, ServerCall

# Larger than the log broker's buffer for one reader, so that a chunk of output and its log
# positions normally fit in one message.
_MAX_MESSAGE_BYTES = 2 << 20


class LogsService:
    """Serves only on the leader; the getters return None on a follower."""

    def __init__(
        self, get_broker: Callable[[], LogBroker | None], get_nodes: Callable[[], NodeBroker | None]
    ) -> None:
        self._get_nodes = get_nodes
        self._get_broker = get_broker

    async def Read(self, request: LogsRequest, context: ServerCall) -> AsyncIterator[LogsPiece]:
        """Send the requested logs. Errors: NotLeader."""
        selector = LogSelector(
            frozenset(request.service_ids),
            frozenset(request.task_ids),
            kept_from_wire(request.kept),
            frozenset(request.kept_node_ids),
        )
        start_positions = positions_from_wire(request.positions)
        chunks = self._require_broker().read(selector, from_wire(request.options), start_positions)
        async for chunk in chunks:
            data, positions = chunk.data, positions_to_wire(chunk.positions)
            for start in range(0, len(data), _MAX_MESSAGE_BYTES):
                is_last = start + _MAX_MESSAGE_BYTES >= len(data)
                part = data[start : start + _MAX_MESSAGE_BYTES]
                yield LogsPiece(data=part, positions=positions if is_last else [])

    def Listen(self, request: LogsListenRequest, context: ServerCall) -> FeedResponse[Order]:
        """Stream log and dial requests to the caller's node. Errors: NoSession, NotLeader."""
        nodes = self._get_nodes()
        if nodes is None:
            raise NotLeader
        orders = nodes.listen(caller().node_id, request.session_id, can_dial=request.can_dial)
        return FeedResponse(orders, _order_to_wire)

    async def Publish(
        self, requests: AsyncIterator[LogsPublishRequest], context: ServerCall
    ) -> LogsPublishResponse:
        """Receive log output from the caller's node. Errors: SubscriptionClosed, NotLeader."""
        await self._require_broker().publish(caller().node_id, _decode_published_logs(requests))
        return LogsPublishResponse()

    def _require_broker(self) -> LogBroker:
        broker = self._get_broker()
        if broker is None:
            raise NotLeader
        return broker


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
