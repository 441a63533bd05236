"""The node's end of a tunnel: a gRPC call on a connection of its own."""

from __future__ import annotations

import asyncio

from agent.tunnel.server import TunnelServer
from protos.errors import translate_rpc_errors
from protos.skep.v1.tunnel_pb2 import RequestHead
from protos.tunnel import Multiplexer, TunnelStream
from skep.pki.channels import Credentials, open_upload_channel
from skep.process.libraries import import_library
from skep.process.tasks import cancel
from skep.transport.any_stub import AnyStub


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
