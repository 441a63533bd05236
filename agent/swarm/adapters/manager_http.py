"""HTTP/1.1 client for the local manager's unix socket, with a pool of keep-alive connections."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, cast

import httptools

from agent.swarm.ports.manager import Header, ManagerConnectionLost, ManagerRequest, ResponseStream
from skep.api.http.raw_stream import RawStream
from skep.api.http.send_buffer import enlarge_send_buffer
from skep.api.swarm_errors import ManagerNotReady
from skep.process.tasks import cancel

_CONNECT_TIMEOUT_S = 5.0
_MAX_IDLE_CONNECTIONS = 32
_READ_AHEAD_BYTES = 256 << 10
_HOP_BY_HOP_HEADERS = frozenset(
    {b"connection", b"keep-alive", b"transfer-encoding", b"te", b"trailer", b"upgrade", b"host"}
)


class ManagerHttp:
    """Implements `LocalManagerClient`."""

    def __init__(self, socket: Path) -> None:
        self._socket = socket
        self._idle: deque[ManagerConnection] = deque()

    @asynccontextmanager
    async def send(self, request: ManagerRequest) -> AsyncIterator[ResponseStream]:
        """Send a request, and yield its response."""
        connection = await self._acquire_or_connect()
        upload = None
        try:
            if isinstance(request.body, bytes):
                connection.start_request(request, request.body)
            else:
                connection.start_request(request, None)
                upload = asyncio.ensure_future(connection.send_body(request.body))
            await connection.wait_for_head(upload)
            yield connection
        finally:
            try:
                if upload is not None and not upload.done():
                    await cancel(upload)
            finally:
                self._release(connection, is_request_sent=upload is None or _has_succeeded(upload))

    def close(self) -> None:
        """Close all idle connections."""
        while self._idle:
            self._idle.pop().abort()

    async def _acquire_or_connect(self) -> ManagerConnection:
        """Take an idle connection from the pool, or open one. Errors: ManagerNotReady."""
        while self._idle:
            if (connection := self._idle.pop()).is_usable:
                return connection
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                _, connection = await loop.create_unix_connection(
                    ManagerConnection, str(self._socket)
                )
        except (OSError, TimeoutError) as error:
            raise ManagerNotReady from error
        return connection

    def _release(self, connection: ManagerConnection, *, is_request_sent: bool) -> None:
        if is_request_sent and connection.is_usable and len(self._idle) < _MAX_IDLE_CONNECTIONS:
            self._idle.append(connection)
        else:
            connection.abort()


def _has_succeeded(upload: asyncio.Future[None]) -> bool:
    return not upload.cancelled() and upload.exception() is None


class ManagerConnection(asyncio.Protocol):
    """A connection that carries one request at a time. Implements `ResponseStream`."""

    def __init__(self) -> None:
        self._transport: asyncio.Transport | None = None
        self._writable = asyncio.Event()
        self._writable.set()
        self._activity = asyncio.Event()
        self._parser: httptools.HttpResponseParser | None = None
        self._is_connection_lost = False
        self._reset()

    def _reset(self) -> None:
        self.status = 0
        self.headers: list[Header] = []
        self.hijacked: RawStream | None = None
        self._has_headers = self._is_complete = self._is_head_request = False
        self._keep_alive = True
        self._chunks: deque[bytes] = deque()
        self._buffered_bytes = 0
        self._is_reading_paused = False

    # Callbacks of the transport.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Store the transport, and prepare its socket."""
        # uvloop's transports do not inherit from asyncio's classes.
        self._transport = cast("asyncio.Transport", transport)
        enlarge_send_buffer(transport)

    def connection_lost(self, exc: Exception | None) -> None:
        """Record that the connection was closed, and wake all waiters."""
        del exc
        self._is_connection_lost = True
        self._writable.set()
        self._activity.set()

    def pause_writing(self) -> None:
        """Pause the upload: the transport's write buffer is full."""
        self._writable.clear()

    def resume_writing(self) -> None:
        """Resume the upload."""
        self._writable.set()

    def data_received(self, data: bytes) -> None:
        """Parse bytes of the response."""
        if self._parser is None:
            self.abort()  # unexpected data without a request
            return
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:
            self._hand_over(data[upgrade.args[0] :])
        except httptools.HttpParserError:
            self.abort()
            self._is_connection_lost = True
        self._activity.set()
        if (
            self._buffered_bytes > _READ_AHEAD_BYTES
            and not self._is_reading_paused
            and self._transport is not None
        ):
            self._is_reading_paused = True
            self._transport.pause_reading()

    # Callbacks of the parser.

    def on_header(self, name: bytes, value: bytes) -> None:
        """Store a header."""
        name = name.lower()
        if name == b"connection" and b"close" in value.lower():
            self._keep_alive = False
        if name not in _HOP_BY_HOP_HEADERS:
            self.headers.append((name, value))

    def on_headers_complete(self) -> None:
        """Record that the status line and headers have been received."""
        assert self._parser is not None
        self.status = self._parser.get_status_code()
        self._has_headers = True
        if self._is_head_request:  # the parser would wait for a body, so it cannot be reused
            self._is_complete, self._keep_alive = True, False

    def on_body(self, data: bytes) -> None:
        """Store a chunk of the body."""
        self._chunks.append(data)
        self._buffered_bytes += len(data)

    def on_message_complete(self) -> None:
        """Record that the response is complete."""
        self._is_complete = True
        self._parser = None

    # Methods for `ManagerHttp` and its callers.

    @property
    def is_usable(self) -> bool:
        """Whether the connection is open, and its last response complete."""
        is_idle = self._is_complete or (self._parser is None and not self._has_headers)
        return is_idle and self._keep_alive and not self._is_connection_lost and not self._chunks

    def start_request(self, request: ManagerRequest, body: bytes | None) -> None:
        """Send the request line and headers, and `body` unless it is streamed (None)."""
        self._reset()
        self._parser = httptools.HttpResponseParser(self)
        lines = [request.method, b" ", request.target, b" HTTP/1.1\r\nhost: manager\r\n"]
        if request.wants_upgrade:
            lines.append(b"connection: Upgrade\r\nupgrade: tcp\r\n")
        self._is_head_request = request.method == b"HEAD"
        self._is_chunked = body is None
        for name, value in request.headers:
            lowercase_name = name.lower()
            if lowercase_name == b"content-length" and body is None:
                self._is_chunked = False
            elif lowercase_name in _HOP_BY_HOP_HEADERS or lowercase_name == b"content-length":
                continue
            lines += [name, b": ", value, b"\r\n"]
        if body:
            lines += [b"content-length: ", str(len(body)).encode(), b"\r\n"]
        elif self._is_chunked:
            lines.append(b"transfer-encoding: chunked\r\n")
        self._write(b"".join([*lines, b"\r\n", body or b""]))

    async def send_body(self, chunks: AsyncIterator[bytes]) -> None:
        """Stream the request body, with backpressure."""
        async for chunk in chunks:
            if not chunk:
                continue
            self._write(b"%x\r\n%b\r\n" % (len(chunk), chunk) if self._is_chunked else chunk)
            await self._writable.wait()
            if self._is_connection_lost:
                return
        if self._is_chunked:
            self._write(b"0\r\n\r\n")

    async def wait_for_head(self, upload: asyncio.Future[None] | None) -> None:
        """Wait for the status line and headers.

        Errors:  ManagerConnectionLost, or the exception with which `upload` failed.
        """
        while not self._has_headers:
            if self._is_connection_lost:
                raise ManagerConnectionLost
            self._activity.clear()
            if upload is None:
                await self._activity.wait()
                continue
            activity = asyncio.ensure_future(self._activity.wait())
            try:
                waiters: set[asyncio.Future[Any]] = {activity, upload}
                await asyncio.wait(waiters, return_when=asyncio.FIRST_COMPLETED)
            finally:
                activity.cancel()
            if upload.done():
                await upload
                upload = None

    def buffered_body(self) -> bytes | None:
        """Return the body if all of it has arrived."""
        if not self._is_complete:
            return None
        body = self._chunks[0] if len(self._chunks) == 1 else b"".join(self._chunks)
        self._chunks.clear()
        return body

    async def iter_chunks(self) -> AsyncIterator[bytes]:
        """Yield the body as it arrives. Errors: ManagerConnectionLost."""
        while True:
            while self._chunks:
                yield self._pop_chunk()
            if self._is_complete:
                return
            if self._is_connection_lost:
                raise ManagerConnectionLost
            self._activity.clear()
            await self._activity.wait()

    def abort(self) -> None:
        """Abort the connection."""
        self._keep_alive = False
        if self._transport is not None:
            self._transport.abort()

    def _hand_over(self, first_bytes: bytes) -> None:
        """Turn the connection into a raw stream, after the headers of a 101 response."""
        self._keep_alive = False
        assert self._transport is not None
        self.hijacked = RawStream(self._transport, asyncio.Event())
        self._transport.set_protocol(self.hijacked)
        if first_bytes:
            self.hijacked.data_received(first_bytes)

    def _pop_chunk(self) -> bytes:
        chunk = self._chunks.popleft()
        self._buffered_bytes -= len(chunk)
        if (
            self._is_reading_paused
            and self._buffered_bytes < _READ_AHEAD_BYTES // 2
            and self._transport is not None
        ):
            self._is_reading_paused = False
            self._transport.resume_reading()
        return chunk

    def _write(self, data: bytes) -> None:
        if self._transport is not None and not self._is_connection_lost:
            self._transport.write(data)
