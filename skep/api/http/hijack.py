"""Hijacked connections: raw streams taken over from HTTP, for attach and exec."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Protocol

from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from skep.api.access.principal import Principal
from skep.api.errors import Internal

CONNECTION_EXTENSION = "skep.connection"


class Duplex(Protocol):
    """A raw connection to a client."""

    async def read(self, limit: int = 65536) -> bytes:
        """Return the next bytes, at most `limit`; b"" after the client's end of stream."""
        ...

    async def write(self, data: bytes) -> None:
        """Send data, waiting while the client is slow. Errors: ConnectionError."""
        ...

    async def flush(self) -> None:
        """Wait until all written data is in the kernel's buffer, so it survives our exit."""
        ...

    def write_eof(self) -> None:
        """Half-close the connection; the client may still send."""
        ...

    async def closed(self) -> None:
        """Wait until the client has disconnected; a half-close does not count."""
        ...

    def close(self) -> None:
        """Close the connection after all written data is sent."""
        ...


class Connection(Protocol):
    """Server features beyond ASGI. Responses get this object from the scope's extensions."""

    @property
    def wants_upgrade(self) -> bool:
        """Whether the request has an `Upgrade` header or `Connection: Upgrade`."""
        ...

    @property
    def principal(self) -> Principal:
        """The identity of the peer. For the sender of a request, use `get_principal`."""
        ...

    @property
    def peer_certificate(self) -> bytes:
        """The certificate that the peer has presented, in DER; b"" if there is none."""
        ...

    @property
    def peer_process(self) -> str:
        """The name of the peer's process; "" unless it runs on this machine."""
        ...

    @property
    def disconnected(self) -> asyncio.Event:
        """Set when the client disconnects."""
        ...

    async def hijack(self, head: bytes) -> Duplex:
        """Send the head (status line and headers) and hand over the connection."""
        ...

    def abort(self) -> None:
        """Abort the connection, so that the client notices the incomplete response."""
        ...


def get_connection(scope: Scope) -> Connection | None:
    """Return a request's connection; None if it is served by another ASGI server."""
    connection: Connection | None = scope.get("extensions", {}).get(CONNECTION_EXTENSION)
    return connection


class UpgradeResponse(Response):
    """Hands the raw connection to `serve`, and closes it when `serve` returns.

    Clients that requested an upgrade get `101 UPGRADED`; older ones get `200 OK`, followed by raw
    bytes as well. `serve` first reads the bytes that the client sent after its request.
    """

    def __init__(
        self,
        serve: Callable[[Duplex], Awaitable[None]],
        media_type: str = "",
        protocol: str = "tcp",
    ) -> None:
        """Create the response. protocol: the new protocol, for the `Upgrade` header."""
        super().__init__()
        self._serve = serve
        self._media_type = media_type
        self._protocol = protocol

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Take over the connection and serve it."""
        connection = get_connection(scope)
        if connection is None:
            raise Internal("the connection to this client cannot be hijacked")
        duplex = await connection.hijack(self._build_head(upgrade=connection.wants_upgrade))
        try:
            await self._serve(duplex)
        except ConnectionError:
            return  # The client has disconnected, so no error can be sent.
        finally:
            duplex.close()

    def _build_head(self, *, upgrade: bool) -> bytes:
        media_type = f"Content-Type: {self._media_type}\r\n".encode() if self._media_type else b""
        if upgrade:
            return (
                b"HTTP/1.1 101 UPGRADED\r\n" + media_type + b"Connection: Upgrade\r\n"
                b"Upgrade: " + self._protocol.encode() + b"\r\n"
            )
        return b"HTTP/1.1 200 OK\r\n" + media_type
