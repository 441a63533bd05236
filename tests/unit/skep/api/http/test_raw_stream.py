"""A raw stream whose client has disconnected."""

from __future__ import annotations

import asyncio
import socket

import uvloop

from skep.api.http.raw_stream import RawStream


def test_stream_can_be_closed_after_client_disconnects() -> None:
    """The transports of uvloop raise errors once they are closed."""

    async def close_after_disconnect() -> None:
        ours, theirs = socket.socketpair()
        loop, disconnected = asyncio.get_running_loop(), asyncio.Event()
        transport, _ = await loop.create_unix_connection(asyncio.Protocol, sock=ours)
        stream = RawStream(transport, disconnected)
        transport.set_protocol(stream)
        theirs.close()
        await stream.closed()

        await stream.flush()
        stream.write_eof()
        stream.close()

    uvloop.run(close_after_disconnect())
