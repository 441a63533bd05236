"""Fast path ("shortcut") that forwards simple requests to the manager as raw bytes, without ASGI.

This uses the connection pool of `ManagerHttp`. The manager proxy handles a request instead if it
has a chunked or large body, is an upgrade or a stream, has an escaped path or an Authorization
header, updates a node (the proxy waits for a role change), finds no idle connection, or arrives
while the local manager is unavailable.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from functools import lru_cache
from typing import cast

import httptools

from agent.adapters.manager_http import ManagerConnection, ManagerHttp
from agent.ports.manager_api import ManagerConnectionLost
from skep.api.access.operation import Transfer
from skep.api.access.table import find_operation
from skep.api.http.shortcut import Downstream, Relay

_BODY_LIMIT_BYTES = 256 << 10
_REQUEST_LINE = re.compile(
    rb"(GET|POST|DELETE) (?:/v1\.[0-9]{1,3})?(/[!-$&->@-~]{1,256})(?:\?[!-~]*)? HTTP/1\.1\r\n"
)
_PLAIN_HEADERS = (
    rb"(?:(?!(?:transfer-encoding|expect|upgrade|connection|te|trailer|authorization):"
    rb"|content-length)[-!#$%&'*+.^_`|~0-9a-z]+:[^\r\n\0]*\r\n)*"
)
# Headers in lower case, with at most one Content-Length.
_SIMPLE_HEADERS = re.compile(
    rb"%b(?:content-length:[ \t]*([0-9]{1,6})[ \t]*\r\n%b)?\r\n" % (_PLAIN_HEADERS, _PLAIN_HEADERS)
)
_LEGACY_SERVICE_POST = re.compile(rb"POST /v1\.0?[012]?[0-9]/services/")


class ManagerShortcut:
    """Implements `Shortcut`."""

    def __init__(self, manager: ManagerHttp, is_available: Callable[[], bool]) -> None:
        self._manager = manager
        self._is_available = is_available

    def body_length(self, head: bytes) -> int | None:
        """Return the body length if the request qualifies for the fast path, otherwise None."""
        line = _REQUEST_LINE.match(head)
        if line is None or not _is_eligible(line[1], line[2]):
            return None
        if _LEGACY_SERVICE_POST.match(head):
            return None  # before API 1.30, the manager proxy must pin the service's image
        headers = _SIMPLE_HEADERS.fullmatch(head.lower(), line.end())
        if headers is None or (length := int(headers[1] or 0)) > _BODY_LIMIT_BYTES:
            return None
        return length

    def forward(self, request: bytes, downstream: Downstream) -> Relay | None:
        """Forward a request over an idle connection; return None if there is none."""
        connection = self._manager.acquire() if self._is_available() else None
        if connection is None:
            return None
        relay = _Relay(connection, self._manager.release, downstream)
        relay.send(request)
        return relay


@lru_cache(maxsize=256)
def _is_eligible(method: bytes, path: bytes) -> bool:
    """Return whether the manager serves a request, with a response of bounded size."""
    match = find_operation(method.decode(), path.decode())
    if match is None or match[0].route == "POST /nodes/{id}/update":
        return False
    return match[0].is_forwarded and match[0].transfer is Transfer.BUFFERED


class _Relay(asyncio.Protocol):
    """Relays one request and its response, as the temporary protocol of a pooled connection."""

    def __init__(
        self,
        connection: ManagerConnection,
        release: Callable[[ManagerConnection], None],
        downstream: Downstream,
    ) -> None:
        self._connection = connection
        self._transport = connection.transport
        self._release = release
        self._downstream: Downstream | None = downstream
        self._parser = httptools.HttpResponseParser(self)
        self._is_complete = self._keep_alive = False

    def send(self, request: bytes) -> None:
        """Send the request."""
        self._transport.set_protocol(self)
        self._transport.write(request)

    def data_received(self, data: bytes) -> None:
        """Forward the data, and finish at the end of the response."""
        if self._downstream is None:
            return
        try:
            self._parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade):
            self._fail()
            return
        self._downstream.relay(data)
        if self._is_complete:
            self._finish()

    def on_message_complete(self) -> None:
        """Record that the parser has reached the response's end."""
        self._is_complete = True
        self._keep_alive = self._parser.should_keep_alive()

    def connection_lost(self, exc: Exception | None) -> None:
        """Fail the relay because the connection to the manager was lost."""
        self._connection.connection_lost(exc)
        self._fail()

    def pause(self) -> None:
        """Stop reading the response."""
        self._transport.pause_reading()

    def resume(self) -> None:
        """Resume reading the response."""
        if self._downstream is not None:
            self._transport.resume_reading()

    def abandon(self) -> None:
        """Abort the connection to the manager because the client has disconnected."""
        self._downstream = None
        self._transport.abort()

    def _finish(self) -> None:
        downstream, self._downstream = self._downstream, None
        self._transport.set_protocol(self._connection)
        self._transport.resume_reading()
        if self._keep_alive:
            self._release(self._connection)
        else:
            self._transport.abort()
        cast("Downstream", downstream).end_relay(keep_alive=self._keep_alive)

    def _fail(self) -> None:
        downstream, self._downstream = self._downstream, None
        self._transport.abort()
        if downstream is not None:
            downstream.fail_relay(ManagerConnectionLost())
