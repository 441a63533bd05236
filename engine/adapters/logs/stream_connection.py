"""Send messages to a log server over a stream socket."""

from __future__ import annotations

import asyncio
import ssl
from collections import deque

from engine.core.logs.log_server import LogServer
from skep.api.errors import Unavailable
from skep.process.streams import send

_BATCH_BYTES = 1 << 16
_WRITE_TIMEOUT_S = 30.0


class StreamConnection:
    """Implements `LogConnection` for TCP, TLS and Unix stream sockets."""

    def __init__(
        self, server: LogServer, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        self._server = server
        self._reader = reader
        self._writer = writer

    @classmethod
    async def connect(cls, server: LogServer, tls: ssl.SSLContext | None) -> StreamConnection:
        """Connect to the server. Errors: OSError."""
        if server.network == "unix":
            reader, writer = await asyncio.open_unix_connection(server.path)
        else:
            reader, writer = await asyncio.open_connection(server.host, server.port, ssl=tls)
        # Make `drain` wait until all data has been handed to the kernel.
        writer.transport.set_write_buffer_limits(high=0)
        return cls(server, reader, writer)

    async def send(self, messages: deque[bytes]) -> None:
        """Send all messages, removing each once written or acknowledged. Errors: Unavailable."""
        try:
            while messages:
                if self._reader.at_eof():
                    raise ConnectionResetError(0, "closed by the server")
                count, data = _next_batch(messages)
                async with asyncio.timeout(_WRITE_TIMEOUT_S):
                    await send(self._writer, data)
                    await self._reader.readexactly(count * self._server.ack_bytes)
                for _ in range(count):
                    messages.popleft()
        except (OSError, EOFError) as error:
            reason = (getattr(error, "strerror", "") or str(error) or "i/o timeout").lower()
            raise Unavailable(f"write {self._server}: {reason}") from error

    def close(self) -> None:
        """Close the connection after flushing buffered data."""
        self._writer.close()


def _next_batch(messages: deque[bytes]) -> tuple[int, bytes]:
    """Return the number of messages in the next write, and their bytes."""
    batch = []
    size = 0
    for message in messages:
        batch.append(message)
        size += len(message)
        if size >= _BATCH_BYTES:
            break
    return len(batch), b"".join(batch)
