"""Hold back a response, so that it can be recorded or checked before the client receives it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import Any, Final

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from skep.api.http.hijack import CONNECTION_EXTENSION, Connection, Duplex, get_connection

Header = tuple[bytes, bytes]

MAX_HELD_BYTES: Final = 1 << 20


class HeldResponse:
    """Serves a request, and holds back the response (or a stream's last chunk) until `release`.

    before_stream: called before the headers of a stream or an upgrade are sent. If it raises, the
                   error propagates to the application, and nothing is sent.
    body:          the complete body, or the last chunk of a stream.
    is_truncated:  true from the start of a stream until the application sends its last chunk.
    """

    def __init__(self, send: Send, before_stream: Callable[[], Awaitable[None]]) -> None:
        self.status = 0
        self.headers: list[Header] = []
        self.body = b""
        self.is_stream = False
        self.is_truncated = False
        self._send = send
        self._before_stream = before_stream
        self._messages: list[Message] = []

    async def serve(self, app: ASGIApp, scope: Scope, receive: Receive) -> None:
        """Run the application. Errors: those of `app` and `before_stream`."""
        if (connection := get_connection(scope)) is not None:
            extensions = {CONNECTION_EXTENSION: _HoldingConnection(connection, self)}
            scope = {**scope, "extensions": extensions}
        await app(scope, receive, self._hold_message)

    async def release(self) -> None:
        """Send the part of the response that is held."""
        messages, self._messages = self._messages, []
        for message in messages:
            await self._send(message)

    async def begin_upgrade(self, head: bytes) -> None:
        """Record the upgrade's status and headers, and call `before_stream` before the hijack."""
        self.status, self.is_stream = HTTPStatus.SWITCHING_PROTOCOLS.value, True
        lines = (line.partition(b": ") for line in head.splitlines()[1:])
        self.headers = [(name.lower(), value) for name, _, value in lines]
        await self._before_stream()

    async def _hold_message(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            self.status, self.headers = message["status"], list(message.get("headers", ()))
            self._messages.append(message)
            if self._get_length() is None:
                await self._begin_stream()
            return
        chunk, has_more = message.get("body", b""), message.get("more_body", False)
        if has_more and not self.is_stream and (self._get_length() or 0) > MAX_HELD_BYTES:
            await self._begin_stream()
        self.body = (chunk or self.body) if self.is_stream else self.body + chunk
        self.is_truncated = has_more
        if self.is_stream and has_more:
            await self._send(message)
        else:
            self._messages.append(message)

    async def _begin_stream(self) -> None:
        self.is_stream = self.is_truncated = True
        await self._before_stream()
        await self.release()

    def _get_length(self) -> int | None:
        if self.status in {HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED}:
            return 0
        length = dict(self.headers).get(b"content-length")
        return None if length is None else int(length)


class _HoldingConnection:
    """A `Connection` that reports an upgrade to a `HeldResponse`."""

    def __init__(self, connection: Connection, response: HeldResponse) -> None:
        self._connection = connection
        self._response = response

    def __getattr__(self, name: str) -> Any:
        return getattr(self._connection, name)

    async def hijack(self, head: bytes) -> Duplex:
        await self._response.begin_upgrade(head)
        return await self._connection.hijack(head)
