"""A socket transport for HTTP/2 connections, and helpers for gRPC calls."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from skep.transport.h2.call import Call, Headers
from skep.transport.h2.client import GrpcClient


class SocketTransport:
    """Implements `ByteTransport`, and the part of `Duplex` that servers use."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def read(self, limit: int = 65536) -> bytes:
        """Implement `ByteTransport.read`."""
        return await self._reader.read(limit)

    async def write(self, data: bytes) -> None:
        """Implement `ByteTransport.write`."""
        self._writer.write(data)
        await self._writer.drain()

    def close(self) -> None:
        """Close the socket."""
        self._writer.close()


async def receive_all(call: Call) -> list[bytes]:
    """Return the remaining messages of a call."""
    all_messages: list[bytes] = []
    while messages := await call.receive():
        all_messages += messages
    return all_messages


async def exchange_messages(
    client: GrpcClient, path: str, messages: Sequence[bytes], metadata: Headers = ()
) -> list[bytes]:
    """Make a call with these messages, and return the response messages."""
    async with client.call(path, metadata) as call:
        call.send_nowait(*messages)
        call.finish()
        return await receive_all(call)
