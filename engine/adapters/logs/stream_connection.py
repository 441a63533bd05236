"""Messages to a log server over a connection."""

from __future__ import annotations

import asyncio
import ssl
from collections import deque

from api.errors import Unavailable
from engine.core.logs.log_server import LogServer
from process.streams import send

_PIECE_BYTES = 1 << 16
_TAKE_S = 30.0


class StreamConnection:
    """Implements `LogLink` for tcp, with and without TLS, and unix."""

    def __init__(
        self, server: LogServer, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        self._server = server
        self._reader = reader
        self._writer = writer

    @classmethod
    async def connect(cls, server: LogServer, tls: ssl.SSLContext | None) -> StreamConnection:
        """Return a link. Errors: OSError."""
        if server.network == "unix":
            reader, writer = await asyncio.open_unix_connection(server.path)
        else:
            reader, writer = await asyncio.open_connection(server.host, server.port, ssl=tls)
        # `drain` then returns when the kernel has all of it.
        writer.transport.set_write_buffer_limits(high=0)
        return cls(server, reader, writer)

    async def send(self, messages: deque[bytes]) -> None:
        """Send all, taking out what the kernel, or the server, has. Errors: Unavailable."""
        try:
            while messages:
                if self._reader.at_eof():
                    raise ConnectionResetError(0, "closed by the server")
                count, data = _piece(messages)
                async with asyncio.timeout(_TAKE_S):
                    await send(self._writer, data)
                    await self._reader.readexactly(count * self._server.reply_bytes)
                for _ in range(count):
                    messages.popleft()
        except (OSError, EOFError) as error:
            reason = (getattr(error, "strerror", "") or str(error) or "i/o timeout").lower()
            raise Unavailable(f"write {self._server}: {reason}") from error

    def close(self) -> None:
        """Close the connection once the kernel has what was written."""
        self._writer.close()


def _piece(messages: deque[bytes]) -> tuple[int, bytes]:
    """Return how many messages to write at once, and these in one piece."""
    chosen = []
    size = 0
    for message in messages:
        chosen.append(message)
        size += len(message)
        if size >= _PIECE_BYTES:
            break
    return len(chosen), b"".join(chosen)
