"""A socket as HTTP/2 connections use it, and calls over them."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from engine.builder.buildkit.http2.call import Call, Headers
from engine.builder.buildkit.http2.client import GrpcClient


class SocketCarrier:
    """Fulfils `ByteTransport` and, as far as servers need it, `Duplex`."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def read(self, limit: int = 65536) -> bytes:
        """Fulfil `ByteTransport.read`."""
        return await self._reader.read(limit)

    async def write(self, data: bytes) -> None:
        """Fulfil `ByteTransport.write`."""
        self._writer.write(data)
        await self._writer.drain()

    def close(self) -> None:
        """Close the socket."""
        self._writer.close()


async def received(call: Call) -> list[bytes]:
    """Return all messages that a call still gets."""
    found: list[bytes] = []
    while messages := await call.receive():
        found += messages
    return found


async def exchanged(
    client: GrpcClient, path: str, messages: Sequence[bytes], metadata: Headers = ()
) -> list[bytes]:
    """Make a call with these messages; return those that it is answered with."""
    async with client.call(path, metadata) as call:
        call.send_nowait(*messages)
        call.finish()
        return await received(call)
