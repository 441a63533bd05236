"""Forward simple requests to the manager as raw bytes.

This uses the connections that `ManagerHttp` keeps. All other requests take the usual way: those
with a chunked or large body, an upgrade, a stream of logs, or without an idle connection, and all
requests while this node cannot use its manager.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Sequence
from typing import cast

import httptools

from agent.adapters.manager_http import Exchange, ManagerHttp
from agent.ports.manager_api import ManagerGone
from api.http.shortcut import Asker, Relay

_BODY_LIMIT_BYTES = 256 << 10
_LINE = rb"[-!#$%&'*+.^_`|~0-9A-Za-z]+:[^\r\n\0]*\r\n"
_NOT_PLAIN = re.compile(
    rb"\r\n(?:transfer-encoding|expect|upgrade|connection|te|trailer):", re.IGNORECASE
)
_OLD_SERVICE_WRITE = re.compile(rb"POST /v1\.0?[012]?[0-9]/services/")
_LENGTH = re.compile(rb"\r\ncontent-length:[ \t]*([0-9]{1,6})[ \t]*(?=\r\n)", re.IGNORECASE)
_ANY_LENGTH = re.compile(rb"\r\ncontent-length", re.IGNORECASE)


class ManagerShortcut:
    """Fulfils `Shortcut`. `nouns` are the first path segments of the manager's endpoints."""

    def __init__(
        self, manager: ManagerHttp, can_ask: Callable[[], bool], nouns: Sequence[str]
    ) -> None:
        self._manager = manager
        self._can_ask = can_ask
        paths = "|".join(nouns).encode()
        self._plain = re.compile(
            rb"(?:GET|POST|DELETE) (?:/v1\.[0-9]{1,3})?/(?:%b)(?:[/?][!-~]*)? HTTP/1\.1\r\n"
            rb"(?:%b)*\r\n" % (paths, _LINE)
        )

    def body_length(self, head: bytes) -> int | None:
        """Return the length of the body of a simple request for the manager; None for others."""
        if not self._plain.fullmatch(head) or _NOT_PLAIN.search(head) or b"/logs" in head:
            return None
        if _OLD_SERVICE_WRITE.match(head):
            return None  # the gateway pins its image
        named = _ANY_LENGTH.findall(head)
        if not named:
            return 0
        found = _LENGTH.search(head)
        if found is None or len(named) > 1 or int(found[1]) > _BODY_LIMIT_BYTES:
            return None
        return int(found[1])

    def begin(self, request: bytes, asker: Asker) -> Relay | None:
        """Forward a request over an idle connection; return None if there is none."""
        exchange = self._manager.borrow() if self._can_ask() else None
        if exchange is None:
            return None
        relay = _Relay(exchange, self._manager.give_back, asker)
        relay.send(request)
        return relay


class _Relay(asyncio.Protocol):
    """One request and its answer. Meanwhile it reads the exchange's connection."""

    def __init__(
        self, exchange: Exchange, give_back: Callable[[Exchange], None], asker: Asker
    ) -> None:
        self._exchange = exchange
        self._transport = exchange.transport
        self._give_back = give_back
        self._asker: Asker | None = asker
        self._parser = httptools.HttpResponseParser(self)
        self._is_complete = self._is_kept = False

    def send(self, request: bytes) -> None:
        """Send the request."""
        # uvloop's transports do not inherit from asyncio's classes.
        self._transport.set_protocol(self)
        self._transport.write(request)

    def data_received(self, data: bytes) -> None:
        """Forward the data, and finish at the end of the answer."""
        if self._asker is None:
            return
        try:
            self._parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade):
            self._fail()
            return
        self._asker.relay(data)
        if self._is_complete:
            self._end()

    def on_message_complete(self) -> None:
        """Record that the parser has reached the answer's end."""
        self._is_complete = True
        self._is_kept = self._parser.should_keep_alive()

    def connection_lost(self, exc: Exception | None) -> None:
        """Report that the manager is gone."""
        self._exchange.connection_lost(exc)
        self._fail()

    def pause(self) -> None:
        """Stop reading the answer."""
        self._transport.pause_reading()

    def resume(self) -> None:
        """Continue to read the answer."""
        if self._asker is not None:
            self._transport.resume_reading()

    def abandon(self) -> None:
        """Close the connection: the client is gone."""
        self._asker = None
        self._transport.abort()

    def _end(self) -> None:
        asker, self._asker = self._asker, None
        self._transport.set_protocol(self._exchange)
        self._transport.resume_reading()
        if self._is_kept:
            self._give_back(self._exchange)
        else:
            self._transport.abort()
        cast("Asker", asker).end_relay(is_kept=self._is_kept)

    def _fail(self) -> None:
        asker, self._asker = self._asker, None
        self._transport.abort()
        if asker is not None:
            asker.fail_relay(ManagerGone())
