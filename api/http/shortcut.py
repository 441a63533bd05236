"""Forward requests to another server, and its answers to clients, as raw bytes.

This saves parsing, a task and a scope for each request. Requests that a shortcut does not accept
take the usual way.
"""

from __future__ import annotations

import asyncio
from typing import Any, Protocol

import msgspec
from uvicorn.config import Config
from uvicorn.protocols.http.httptools_impl import STATUS_LINE
from uvicorn.server import ServerState

from api.errors import SkepError
from api.http.author import with_author
from api.http.protocol import HijackProtocol, RequestPhase

_END_OF_HEAD = b"\r\n\r\n"


class Downstream(Protocol):
    """The client's connection, from the relay's side."""

    def relay(self, data: bytes) -> None:
        """Send bytes of the answer."""
        ...

    def end_relay(self, *, keep_alive: bool) -> None:
        """Finish the answer; keep the connection for more requests, or close it."""
        ...

    def fail_relay(self, error: SkepError) -> None:
        """Report that the answer, or its rest, will not come."""
        ...


class Relay(Protocol):
    """A forwarded request."""

    def pause(self) -> None:
        """Pause the answer: its reader is slow."""
        ...

    def resume(self) -> None:
        """Continue the answer."""
        ...

    def abandon(self) -> None:
        """Abort the request: the client disconnected."""
        ...


class Shortcut(Protocol):
    """Decides which requests can be forwarded as raw bytes."""

    def body_length(self, head: bytes) -> int | None:
        """Return the length of the body of a request that can be forwarded; None for others."""
        ...

    def forward(self, request: bytes, downstream: Downstream) -> Relay | None:
        """Forward a complete request; return None, without any effect, if no connection is idle.

        Calls the asker only after returning.
        """
        ...


class ShortcutProtocol(HijackProtocol):
    """A connection from a client on this machine, whose simple requests take the shortcut."""

    def __init__(
        self,
        config: Config,
        server_state: ServerState,
        app_state: dict[str, Any],
        shortcut: Shortcut,
    ) -> None:
        super().__init__(config, server_state, app_state)
        self._shortcut = shortcut
        self._relay: Relay | None = None
        self._relayed: asyncio.Future[None] | None = None
        self._has_answer_begun = False
        self._closes_afterwards = False

    def connection_lost(self, exc: Exception | None) -> None:
        """Also notify the relay."""
        if self._relay is not None:
            relay = self._relay
            self._forget_relay()
            relay.abandon()
        super().connection_lost(exc)

    def pause_writing(self) -> None:
        """Pause the answer while the client is slow."""
        super().pause_writing()
        if self._relay is not None:
            self._relay.pause()

    def resume_writing(self) -> None:
        """Continue the answer."""
        super().resume_writing()
        if self._relay is not None:
            self._relay.resume()

    def shutdown(self) -> None:
        """Close the connection after the present answer."""
        if self._relay is None:
            super().shutdown()
        self._closes_afterwards = True

    def relay(self, data: bytes) -> None:
        """Send bytes of the answer."""
        self._has_answer_begun = True
        self.transport.write(data)

    def end_relay(self, *, keep_alive: bool) -> None:
        """Continue with the bytes that the client sent meanwhile, or close."""
        self._forget_relay()
        if not keep_alive or self._closes_afterwards:
            self.transport.close()
        self.on_response_complete()

    def fail_relay(self, error: SkepError) -> None:
        """Send the error; if the answer has started, abort the connection instead."""
        if self._has_answer_begun:
            self._forget_relay()
            self.transport.abort()
            return
        content = msgspec.json.encode({"message": error.message}) + b"\n"
        lines = b"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n" % len(content)
        self.transport.write(STATUS_LINE[error.http] + self.fixed_lines() + lines + content)
        self.end_relay(keep_alive=True)

    def take_head(self, data: bytes) -> bytes:
        """Forward a complete request if it is simple; return the bytes behind it."""
        buffered = self.begun + data if self.begun else data
        end = buffered.find(_END_OF_HEAD) + len(_END_OF_HEAD)
        length = self._shortcut.body_length(buffered[:end]) if end >= len(_END_OF_HEAD) else None
        if length is None:
            return super().take_head(data)
        end += length
        if len(buffered) < end:
            self.wait_for_more(buffered)
            return b""
        request = buffered[:end]
        if request.startswith(b"POST"):
            request = with_author(request, self.author)
        relay = self._shortcut.forward(request, self)
        if relay is None:
            return super().take_head(data)
        self.wait_for_more(b"")
        self._begin_relay(relay)
        return buffered[end:]

    def _begin_relay(self, relay: Relay) -> None:
        self.stage = RequestPhase.AHEAD
        self._relay = relay
        self._has_answer_begun = False
        self._relayed = self.loop.create_future()
        # A stopping server waits for answers in progress.
        self.tasks.add(self._relayed)  # type: ignore[arg-type] # it is only waited for, or cancelled

    def _forget_relay(self) -> None:
        self._relay = None
        if self._relayed is not None:
            self.tasks.discard(self._relayed)
            if not self._relayed.done():
                self._relayed.set_result(None)
            self._relayed = None
