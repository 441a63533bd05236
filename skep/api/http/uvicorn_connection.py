"""Run uvicorn's HTTP protocol on a connection that another protocol owns.

uvicorn cannot hand a connection over to a route, and it does not limit the size of request headers
or the number of pipelined requests. `FramingProtocol` therefore owns the socket, and uses uvicorn
only through ASGI and asyncio's `Protocol` and `Transport`. All uvicorn-specific code is here.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import lru_cache
from typing import Any, Final, cast

from starlette.types import ASGIApp, Receive, Scope, Send
from uvicorn import Config
from uvicorn.server import ServerState

_SERVE_KEY: Final = "serve"
_CONTINUE_STATUS_LINE: Final = b"HTTP/1.1 100 "
# Disables uvicorn's keep-alive timeout. `FramingProtocol` closes idle connections instead, since
# uvicorn does not see partial requests.
_KEEP_ALIVE_TIMEOUT_S: Final = 365 * 24 * 3600


class Uvicorn:
    """The uvicorn configuration and the in-flight requests of one server.

    header_lines: the headers of every response, as lines that end in CRLF.
    """

    def __init__(self, headers: Sequence[tuple[bytes, bytes]]) -> None:
        self.header_lines = b"".join(b"%b: %b\r\n" % header for header in headers)
        self._state = ServerState()
        self._config = Config(
            app=_dispatch_to_connection,
            interface="asgi3",
            http="httptools",
            ws="none",
            lifespan="off",
            log_config=None,
            access_log=False,
            proxy_headers=False,
            timeout_keep_alive=_KEEP_ALIVE_TIMEOUT_S,
        )
        self._config.load()

    @property
    def tasks(self) -> list[asyncio.Task[None]]:
        """The tasks of the requests that are still running."""
        return [task for task in self._state.tasks if not task.done()]

    def create_protocol(self, serve: ASGIApp) -> asyncio.Protocol:
        """Return the protocol for one connection, as `uvicorn.Server` creates it."""
        create: Callable[..., asyncio.Protocol] = self._config.http_protocol_class
        return create(config=self._config, server_state=self._state, app_state={_SERVE_KEY: serve})


def _dispatch_to_connection(scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
    serve: ASGIApp = scope["state"].pop(_SERVE_KEY)
    return serve(scope, receive, send)


class UvicornTransport(asyncio.Transport):
    """The transport that uvicorn sees. After `detach`, it ignores all calls.

    It capitalizes header names as Docker does, since shell scripts grep for `Api-Version`.
    """

    def __init__(
        self, transport: asyncio.Transport, header_lines: bytes, on_flow_change: Callable[[], None]
    ) -> None:
        super().__init__()
        self.is_paused = False
        self.is_head_pending = True
        self._transport: asyncio.Transport | None = transport
        self._header_lines = header_lines
        self._on_flow_change = on_flow_change
        self._held_head = b""

    def detach(self) -> None:
        """Take the connection away from uvicorn."""
        self._transport, self._on_flow_change = None, lambda: None

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return transport information, such as the socket addresses."""
        return default if self._transport is None else self._transport.get_extra_info(name, default)

    def write(self, data: bytes | bytearray | memoryview[Any]) -> None:
        """Send response data. To save a write, headers with Content-Length wait for the body."""
        data = cast("bytes", data)
        if self.is_head_pending and not data.startswith(_CONTINUE_STATUS_LINE):
            self.is_head_pending = False
            data = _rewrite_response_head(data, self._header_lines)
            if b"\r\nContent-Length: " in data:
                self._held_head = data
                return
        data, self._held_head = self._held_head + data, b""
        if data and self._transport is not None and not self._transport.is_closing():
            self._transport.write(data)

    def flush(self) -> None:
        """Send the response head if it is still held back, as happens for a HEAD request."""
        if self._held_head:
            self.write(b"")

    def close(self) -> None:
        """Close the connection once all data is sent."""
        self.flush()
        if self._transport is not None:
            self._transport.close()

    def is_closing(self) -> bool:
        """Return whether the connection is closed, or about to be."""
        return self._transport is None or self._transport.is_closing()

    def pause_reading(self) -> None:
        """Apply backpressure, since the application has not yet consumed the request body."""
        self.is_paused = True
        self._on_flow_change()

    def resume_reading(self) -> None:
        """Record that the application has caught up."""
        self.is_paused = False
        self._on_flow_change()


@lru_cache(maxsize=64)  # most responses repeat an earlier head
def _rewrite_response_head(head: bytes, header_lines: bytes) -> bytes:
    status_line, *lines = head.split(b"\r\n")
    headers = [line.partition(b":") for line in lines]
    rest = b"\r\n".join([name.title() + colon + value for name, colon, value in headers])
    return b"%b\r\n%b%b" % (status_line, header_lines, rest)
