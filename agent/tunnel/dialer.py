"""Open tunnels to managers at the leader's request."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection

import structlog

from agent.link.link import Link
from agent.tasks.log_messages import LogSubscriptionMessage, subscription_from_wire
from agent.tunnel.server import TunnelServer
from protos import calls
from protos.errors import translate_rpc_errors
from protos.skep.v1.logs_pb2 import DialTarget, LogsListenRequest
from protos.skep.v1.tunnel_pb2 import RequestHead
from protos.tunnel import Multiplexer, TunnelStream
from skep.api.errors import SkepError
from skep.pki.channels import Credentials, open_upload_channel
from skep.process.libraries import import_library
from skep.process.tasks import cancel
from skep.transport.any_stub import AnyStub

log = structlog.get_logger(__name__)


class TunnelDialer:
    """Owns the node's tunnels, which outlive the session that requested them.

    serve_tunnel: opens a tunnel to the manager at an address, and serves it until it ends.
    """

    def __init__(self, serve_tunnel: Callable[[str], Awaitable[None]]) -> None:
        self._serve_tunnel = serve_tunnel
        self._manager_ids: dict[asyncio.Task[None], str] = {}

    async def run(self) -> None:
        """Wait until cancelled, and then close all tunnels."""
        try:
            await asyncio.Event().wait()
        finally:
            await cancel(*self._manager_ids)

    async def follow_orders(self, link: Link) -> AsyncIterator[LogSubscriptionMessage]:
        """Open the tunnels that the leader orders, and yield its log subscriptions."""
        request = LogsListenRequest(session_id=link.session_id, can_dial=True)
        async for order in link.watch(calls.WATCH_ORDERS, request):
            if order.HasField("dial"):
                self.open(order.dial)
            else:
                yield subscription_from_wire(order)

    def open(self, target: DialTarget) -> None:
        """Open a tunnel to a manager in the background."""
        tunnel = asyncio.create_task(self._serve(target), name="swarm.tunnel")
        self._manager_ids[tunnel] = target.manager_id
        tunnel.add_done_callback(self._manager_ids.pop)

    def prune_tunnels(self, manager_ids: Collection[str]) -> None:
        """Close the tunnels to nodes that are no longer managers."""
        for tunnel, manager_id in self._manager_ids.items():
            if manager_id not in manager_ids and not tunnel.cancelling():
                tunnel.cancel()

    async def _serve(self, request: DialTarget) -> None:
        try:
            await self._serve_tunnel(request.address)
        except SkepError as error:
            log.info("tunnel.ended", manager=request.address, error=error.message)


async def serve_tunnel(server: TunnelServer, address: str, credentials: Credentials) -> None:
    """Open a tunnel to the manager at host:port, and serve its streams until it ends.

    Errors:  SkepError if the connection fails, or the manager refuses it.
    """
    requests: set[asyncio.Task[None]] = set()

    def on_request(stream: TunnelStream, request: RequestHead) -> None:
        task = asyncio.create_task(server.serve(stream, request))
        requests.add(task)
        task.add_done_callback(requests.discard)

    await import_library("grpc.aio")
    tunnel = Multiplexer(on_request)
    try:
        async with open_upload_channel(address, credentials) as channel:
            with translate_rpc_errors():
                await tunnel.receive(AnyStub(channel, "skep.v1.Tunnel").Connect(tunnel.send()))
    finally:
        await cancel(*requests)
