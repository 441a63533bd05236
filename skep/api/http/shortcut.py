"""The shortcut: a fast path that proxies simple requests to another server as raw bytes.

The daemon uses it to forward requests to its manager process, which avoids HTTP parsing, a task and
an ASGI scope per request. All other requests go through the ASGI application. A relay is one
forwarded request in flight. The other server authorizes it, as the principal in its first header.
"""

from __future__ import annotations

import asyncio
from typing import Any, Protocol

import msgspec
from uvicorn.config import Config
from uvicorn.protocols.http.httptools_impl import STATUS_LINE
from uvicorn.server import ServerState

from skep.api.errors import SkepError
from skep.api.http.framing import RequestPhase
from skep.api.http.principals import with_principal
from skep.api.http.protocol import HijackProtocol
from skep.api.http.response_batch import ResponseBatch

_END_OF_HEAD = b"\r\n\r\n"


class Downstream(Protocol):
    """The client's connection, to which a relay writes the response."""

    def relay(self, data: bytes) -> None:
        """Send bytes of the response."""
        ...

    def end_relay(self, *, keep_alive: bool) -> None:
        """Finish the response; keep the connection for more requests, or close it."""
        ...

    def fail_relay(self, error: SkepError) -> None:
        """Report that the response is missing or incomplete."""
        ...


class Relay(Protocol):
    """A forwarded request."""

    def pause(self) -> None:
        """Stop reading the response, because the client is slow."""
        ...

    def resume(self) -> None:
        """Resume reading the response."""
        ...

    def abandon(self) -> None:
        """Abort the request: the client disconnected."""
        ...


class Shortcut(Protocol):
    """Decides which requests can be forwarded as raw bytes."""

    def body_length(self, head: bytes) -> int | None:
        """Return a request's body length if it can be forwarded; otherwise None."""
        ...

    def forward(self, request: bytes, downstream: Downstream) -> Relay | None:
        """Forward a complete request; return None, without any effect, if no connection is idle.

        Calls `downstream` only after returning.
        """
        ...


class ShortcutProtocol(HijackProtocol):
    """A Unix socket connection whose simple requests are forwarded through the shortcut."""

    def __init__(
        self,
        config: Config,
        server_state: ServerState,
        app_state: dict[str, Any],
        shortcut: Shortcut,
        batch: ResponseBatch,
    ) -> None:
        super().__init__(config, server_state, app_state, batch=batch)
        self._shortcut = shortcut
        self._relay: Relay | None = None
        self._relay_done: asyncio.Future[None] | None = None
        self._response_started = False
        self._close_after_response = False

    def connection_lost(self, exc: Exception | None) -> None:
        """Abort any forwarded request, then clean up the connection."""
        if self._relay is not None:
            relay = self._relay
            self._clear_relay()
            relay.abandon()
        super().connection_lost(exc)

    def pause_writing(self) -> None:
        """Pause the response while the client is slow."""
        super().pause_writing()
        if self._relay is not None:
            self._relay.pause()

    def resume_writing(self) -> None:
        """Resume the forwarded response."""
        super().resume_writing()
        if self._relay is not None:
            self._relay.resume()

    def shutdown(self) -> None:
        """Close the connection after the current response."""
        if self._relay is None:
            super().shutdown()
        self._close_after_response = True

    def relay(self, data: bytes) -> None:
        """Send bytes of the response."""
        self._response_started = True
        self.transport.write(data)

    def end_relay(self, *, keep_alive: bool) -> None:
        """Finish the response, then process buffered input or close the connection."""
        self._clear_relay()
        if not keep_alive or self._close_after_response:
            self.transport.close()
        self.on_response_complete()

    def fail_relay(self, error: SkepError) -> None:
        """Send the error; if the response has started, abort the connection instead."""
        if self._response_started:
            self._clear_relay()
            self.transport.abort()
            return
        content = msgspec.json.encode({"message": error.message}) + b"\n"
        headers = b"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n" % len(content)
        self.transport.write(
            STATUS_LINE[error.http] + self.default_header_lines + headers + content
        )
        self.end_relay(keep_alive=True)

    def consume_head(self, data: bytes) -> bytes:
        """Forward a complete request if it is simple; return the bytes after it."""
        buffered = self.partial_request + data if self.partial_request else data
        end = buffered.find(_END_OF_HEAD) + len(_END_OF_HEAD)
        length = self._shortcut.body_length(buffered[:end]) if end >= len(_END_OF_HEAD) else None
        if length is None:
            return super().consume_head(data)
        end += length
        if len(buffered) < end:
            self.buffer_partial(buffered)
            return b""
        relay = self._shortcut.forward(with_principal(buffered[:end], self.principal), self)
        if relay is None:
            return super().consume_head(data)
        self.buffer_partial(b"")
        self._start_relay(relay)
        return buffered[end:]

    def _start_relay(self, relay: Relay) -> None:
        self.phase = RequestPhase.READ_AHEAD
        self._relay = relay
        self._response_started = False
        self._relay_done = self.loop.create_future()
        # Register as a task, so that a graceful shutdown waits for the response.
        self.tasks.add(self._relay_done)  # type: ignore[arg-type] # it is only waited for, or cancelled

    def _clear_relay(self) -> None:
        self._relay = None
        if self._relay_done is not None:
            self.tasks.discard(self._relay_done)
            if not self._relay_done.done():
                self._relay_done.set_result(None)
            self._relay_done = None
