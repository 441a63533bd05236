"""Open tunnels to managers at the leader's request."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection

import structlog

from agent.ports.dispatcher import LogSubscriptionMessage, TunnelRequest
from agent.tunnel.server import TunnelServer
from protos.errors import translate_rpc_errors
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

    async def handle_tunnel_requests(
        self, requests: AsyncIterator[LogSubscriptionMessage | TunnelRequest]
    ) -> AsyncIterator[LogSubscriptionMessage]:
        """Open a tunnel for each `TunnelRequest`, and pass log subscriptions through."""
        async for request in requests:
            if isinstance(request, TunnelRequest):
                tunnel = asyncio.create_task(self._serve(request), name="swarm.tunnel")
                self._manager_ids[tunnel] = request.manager_id
                tunnel.add_done_callback(self._manager_ids.pop)
            else:
                yield request

    def prune_tunnels(self, manager_ids: Collection[str]) -> None:
        """Close the tunnels to nodes that are no longer managers."""
        for tunnel, manager_id in self._manager_ids.items():
            if manager_id not in manager_ids and not tunnel.cancelling():
                tunnel.cancel()

    async def _serve(self, request: TunnelRequest) -> None:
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
