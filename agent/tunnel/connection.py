"""Adapt a tunnelled request for the node's ASGI application."""

from __future__ import annotations

import asyncio
from http import HTTPStatus

from starlette.types import Message

from protos.skep.v1.tunnel_pb2 import RequestHead, ResponseHead
from protos.tunnel import StreamBroken, TunnelStream, headers_to_wire
from skep.api.access.principal import decode_principal
from skep.api.http.hijack import Duplex


class TunnelConnection:
    """Implements `Connection`, and ASGI's `receive` and `send`, on a stream.

    The stream's data is never parsed as HTTP, so it cannot become a second request.
    """

    wants_upgrade = True
    peer_certificate = b""
    peer_process = ""

    def __init__(self, stream: TunnelStream, request: RequestHead) -> None:
        self.principal = decode_principal(request.principal)
        self._stream = stream
        self._request = request
        self._has_more_body = True

    @property
    def disconnected(self) -> asyncio.Event:
        """Set when the stream has ended."""
        return self._stream.ended

    async def receive(self) -> Message:
        """Return the next request body chunk; after the last chunk, wait for the disconnect."""
        if not self._has_more_body:
            await self._stream.closed()
            return {"type": "http.disconnect"}
        try:
            body = await self._stream.read() if self._request.body_follows else self._request.body
        except StreamBroken:
            return {"type": "http.disconnect"}
        self._has_more_body = self._request.body_follows and bool(body)
        return {"type": "http.request", "body": body, "more_body": self._has_more_body}

    async def send(self, message: Message) -> None:
        """Send the response's head, or a part of its body. Errors: ConnectionResetError."""
        if message["type"] == "http.response.start":
            headers = headers_to_wire(message["headers"])
            self._stream.write_head(ResponseHead(status=message["status"], headers=headers))
        else:
            await self._stream.write(message.get("body", b""))

    async def hijack(self, head: bytes) -> Duplex:
        """Send the upgrade response, and return the raw stream. Errors: ConnectionResetError."""
        if self._stream.ended.is_set():
            raise ConnectionResetError("the client has disconnected")
        lines = (line.partition(b": ") for line in head.splitlines()[1:])
        headers = headers_to_wire((name, value) for name, _, value in lines)
        self._stream.write_head(
            ResponseHead(status=HTTPStatus.SWITCHING_PROTOCOLS, headers=headers)
        )
        return _HijackedStream(self._stream)

    def abort(self) -> None:
        """End the stream, so that the manager notices the incomplete response."""
        self._stream.close()

    def finish(self) -> None:
        """Mark the response as complete, unless it was aborted."""
        self._stream.write_eof()


class _HijackedStream:
    """Implements `Duplex` for the engine, which expects the behaviour of a socket."""

    def __init__(self, stream: TunnelStream) -> None:
        self._stream = stream

    async def read(self, limit: int = 65536) -> bytes:
        try:
            return await self._stream.read(limit)
        except StreamBroken as error:
            raise ConnectionResetError(error.message) from error

    async def write(self, data: bytes) -> None:
        await self._stream.write(data)

    async def flush(self) -> None:
        await self._stream.flush()

    def write_eof(self) -> None:
        self._stream.write_eof()

    async def closed(self) -> None:
        await self._stream.closed()

    def close(self) -> None:
        """Do nothing: this also runs on failure, when EOF would make the output look complete."""
