"""A raw connection whose client has left."""

from __future__ import annotations

import asyncio
import socket

import uvloop

from api.http.raw_stream import RawStream


def test_stream_can_be_ended_after_the_client_has_left() -> None:
    """The transports of uvloop raise errors once they are closed."""

    async def end_late() -> None:
        ours, theirs = socket.socketpair()
        loop, gone = asyncio.get_running_loop(), asyncio.Event()
        transport, _ = await loop.create_unix_connection(asyncio.Protocol, sock=ours)
        stream = RawStream(transport, gone)
        transport.set_protocol(stream)
        theirs.close()
        await stream.closed()

        await stream.flush()
        stream.write_eof()
        stream.close()

    uvloop.run(end_late())
