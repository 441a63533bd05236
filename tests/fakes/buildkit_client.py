"""A scriptable client of BuildKit's protocol."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

from engine.builder.buildkit.send_directory import send_directory
from skep.api.errors import SkepError
from skep.process.tasks import cancel
from skep.transport.h2.call import Call
from skep.transport.h2.client import GrpcClient
from skep.transport.h2.server import GrpcServer, Handler
from skep.transport.h2.status import to_grpc_code
from tests.fakes.carrier import SocketTransport

FILES = "/moby.filesync.v1.FileSync/DiffCopy"


def create_sync_handler(root: Path) -> Handler:
    """Return a DiffCopy handler that sends all files of a directory, ignoring any filter."""

    async def send(call: Call) -> None:
        await send_directory(call, root)

    return send


@asynccontextmanager
async def open_upgraded(
    path: Path, target: str, headers: str = ""
) -> AsyncIterator[SocketTransport]:
    """Yield a connection to the daemon's unix socket, upgraded to HTTP/2."""
    reader, writer = await asyncio.open_unix_connection(path)
    head = f"POST {target} HTTP/1.1\r\nHost: \r\nConnection: Upgrade\r\nUpgrade: h2c\r\n"
    writer.write(f"{head}{headers}Content-Length: 0\r\n\r\n".encode())
    response = await reader.readuntil(b"\r\n\r\n")
    assert response.startswith(b"HTTP/1.1 101 "), response
    assert b"\r\nupgrade: h2c\r\n" in response.lower()
    try:
        yield SocketTransport(reader, writer)
    finally:
        writer.close()


@asynccontextmanager
async def connect_grpc(path: Path, target: str = "/grpc") -> AsyncIterator[GrpcClient]:
    """Yield a gRPC client that is connected to the daemon."""
    async with open_upgraded(path, target) as transport:
        client = GrpcClient(transport)
        serving = asyncio.create_task(client.serve())
        try:
            yield client
        finally:
            await cancel(serving)


@asynccontextmanager
async def serve_session(
    path: Path,
    session_id: str,
    handlers: Mapping[str, Handler],
    target: str = "/session",
    *,
    lists_methods: bool = True,
) -> AsyncIterator[SocketTransport]:
    """Serve `handlers` in a session. Yield its connection, which a test may close."""
    name = "X-Docker-Expose-Session"
    headers = f"{name}-Uuid: {session_id}\r\n{name}-Sharedkey: folder:machine\r\n"
    headers += "".join(f"{name}-Grpc-Method: {method}\r\n" for method in handlers if lists_methods)
    async with open_upgraded(path, target, headers) as transport:
        serving = asyncio.create_task(GrpcServer(transport, handlers, _describe).serve())
        try:
            yield transport
        finally:
            await cancel(serving)


def _describe(error: SkepError) -> tuple[int, str, bytes]:
    return to_grpc_code(error), error.message, b""
