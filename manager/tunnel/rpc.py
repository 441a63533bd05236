"""The Tunnel gRPC service, and the client that a manager uses to ask the leader for a tunnel."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable

import structlog
from google.protobuf.message import DecodeError

from manager.caller import caller
from manager.raft.proposals import NotLeader
from manager.tunnel.broker import DialMessage, NodeBroker
from manager.tunnel.tunnels import Tunnels
from protos.skep.v1.tunnel_pb2 import OrderDialRequest, OrderDialResponse, Packet
from protos.tunnel import Multiplexer, TunnelProtocolError
from skep.api.errors import Conflict, Expired, Unsupported
from skep.api.swarm_errors import NoLeader
from skep.process.tasks import cancel
from skep.transport.channel import Channel, Stub
from skep.transport.server import ServerCall

log = structlog.get_logger(__name__)

IDLE_TIMEOUT_S = 300.0
_ORDER_TIMEOUT_S = 3.0


class TunnelService:
    """Accepts tunnels on every manager; `get_broker` returns None on a follower."""

    def __init__(
        self,
        tunnels: Tunnels,
        get_broker: Callable[[], NodeBroker | None],
        idle_timeout_s: float = IDLE_TIMEOUT_S,
    ) -> None:
        self._tunnels = tunnels
        self._get_broker = get_broker
        self._idle_timeout_s = idle_timeout_s

    async def OrderDial(self, request: OrderDialRequest, context: ServerCall) -> OrderDialResponse:
        """Tell a node to dial the caller. Errors: NotLeader, NodeNotListening, NodeCannotDial."""
        broker = self._get_broker()
        if broker is None:
            raise NotLeader
        broker.order_dial(request.node_id, DialMessage(caller().node_id, request.address))
        return OrderDialResponse()

    async def Connect(
        self, packets: AsyncIterator[Packet], context: ServerCall
    ) -> AsyncIterator[Packet]:
        """Serve a tunnel to the calling node, which is identified by its certificate.

        Errors:  TunnelProtocolError.
        """
        with self._tunnels.accept(caller().node_id) as tunnel:
            receiver = asyncio.create_task(_receive(tunnel, packets))
            try:
                async for packet in tunnel.send(self._idle_timeout_s):
                    yield packet
                if receiver.done() and (violation := receiver.result()):
                    log.warning("tunnel.closed", node_id=caller().node_id, error=violation.message)
                    raise violation
            finally:
                await cancel(receiver)


async def _receive(
    tunnel: Multiplexer, packets: AsyncIterator[Packet]
) -> TunnelProtocolError | None:
    """Deliver the node's packets; return the protocol error that ended the stream, if any."""
    try:
        await tunnel.receive(packets)
    except DecodeError:
        return TunnelProtocolError("the node sent a malformed packet")
    except TunnelProtocolError as error:
        return error
    return None


async def order_dial(
    leader_address: Callable[[], str | None],
    open_channel: Callable[[str], Channel],
    node_id: str,
    address: str,
) -> None:
    """Ask the leader to tell a node to dial an address. Errors: Unavailable, Conflict."""
    leader = leader_address()
    if leader is None:
        raise NoLeader
    request = OrderDialRequest(node_id=node_id, address=address)
    try:
        async with open_channel(leader) as channel:
            await Stub(channel, "skep.v1.Tunnel").OrderDial(request, timeout=_ORDER_TIMEOUT_S)
    except Expired as error:
        raise NoLeader from error
    except Unsupported as error:
        raise Conflict(
            "the leader runs a release of Skep before 0.3.0; upgrade the managers, "
            "or run the command on the task's node"
        ) from error
