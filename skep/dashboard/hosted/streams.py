"""Relay an API stream or an exec terminal over a WebSocket; see `dashboard.core.streams`."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from http import HTTPStatus
from typing import Final

from starlette.types import Message

from skep.api.errors import SkepError
from skep.api.http.hijack import Duplex
from skep.api.http.websocket_stream import WebSocketStream
from skep.dashboard.core.streams import CLOSE_BROKEN, CLOSE_COMPLETE, encode_status
from skep.dashboard.hosted.local_api import LocalConnection
from skep.process.tasks import race, wait_first

PING_INTERVAL_S: Final = 25.0  # proxies often close a connection after 30 or 60 idle seconds
_CLEANUP_TIMEOUT_S: Final = 5.0
_MAX_QUEUED_CHUNKS: Final = 4


class StreamConnection(LocalConnection):
    """Streams a successful API response to a WebSocket. After `hijack`, it acts as a `Duplex`."""

    wants_upgrade = True

    def __init__(self, socket: WebSocketStream) -> None:
        super().__init__(asyncio.Event())
        self.accepts_input = False
        self._socket = socket
        self._has_sent_status = False
        self._input: asyncio.Queue[bytes] = asyncio.Queue(_MAX_QUEUED_CHUNKS)
        self._unread = b""

    async def run(self, call: Callable[[StreamConnection], Awaitable[None]]) -> None:
        """Run a call until it ends, or the browser disconnects. Errors: ConnectionError."""
        # The call needs its own task, since revoking access cancels the task serving a stream.
        async with race(call(self), self._watch_browser()) as (request, _):
            self.disconnected.set()
            if not request.done():
                await asyncio.wait([request], timeout=_CLEANUP_TIMEOUT_S)
                return
        try:
            request.result()
            body = self.get_response().body
        except SkepError as error:
            code = CLOSE_BROKEN if self._has_sent_status else CLOSE_COMPLETE
            await self._send_status(error.http, error.message)
            await self._socket.finish(code)
        else:
            await self._send_status(HTTPStatus.OK)
            if body:
                await self._socket.write(body)
            await self._socket.finish(CLOSE_COMPLETE)

    async def send(self, message: Message) -> None:
        """Forward a chunk of a successful response; buffer an error response."""
        if message["type"] == "http.response.start" or self.status != HTTPStatus.OK:
            await super().send(message)
            if self.status == HTTPStatus.OK:
                await self._send_status(self.status)
        elif chunk := message.get("body"):
            await self.write(chunk)

    async def hijack(self, head: bytes) -> Duplex:
        """Report success, and hand over the stream."""
        self.status = HTTPStatus.OK
        await self._send_status(self.status)
        return self

    async def read(self, limit: int = 65536) -> bytes:
        """Return the browser's next input; b"" once it has disconnected."""
        data = self._unread or await wait_first(self._input.get(), self._wait_for_eof())
        self._unread = data[limit:]
        return data[:limit]

    async def write(self, data: bytes) -> None:
        """Send output, waiting while the browser is slow. Errors: ConnectionError."""
        if self.disconnected.is_set():
            raise ConnectionResetError("the browser has disconnected")
        await self._socket.write(data)

    async def flush(self) -> None:
        """Wait until the kernel has accepted all output."""
        await self._socket.flush()

    def write_eof(self) -> None:
        """Do nothing: a WebSocket cannot be half-closed."""

    async def closed(self) -> None:
        """Wait until the browser has disconnected."""
        await self.disconnected.wait()

    def close(self) -> None:
        """Do nothing: `run` closes the WebSocket once it knows the call's result."""

    async def _send_status(self, status: int, message: str = "") -> None:
        if not self._has_sent_status:
            self._has_sent_status = True
            await self._socket.write_text(encode_status(status, message))

    async def _wait_for_eof(self) -> bytes:
        await self.closed()
        return b""

    async def _watch_browser(self) -> None:
        with suppress(ConnectionError):
            await wait_first(self._read_input(), self._send_pings(), self._socket.closed())

    async def _read_input(self) -> None:
        while data := await self._socket.read():
            if self.accepts_input:
                await self._input.put(data)

    async def _send_pings(self) -> None:
        while True:
            await asyncio.sleep(PING_INTERVAL_S)
            await self._socket.ping()
