"""Validate a connection's requests and find their boundaries, using uvicorn's parser."""

from __future__ import annotations

import httptools

from skep.api.http.peers import AUTHORIZATION_HEADER


class RequestParser:
    """Parses one request at a time. The attributes describe the current request.

    The `on_` methods are the callbacks of httptools.
    """

    def __init__(self) -> None:
        self._parser = httptools.HttpRequestParser(self)
        self._reset()

    def _reset(self) -> None:
        self.header_count = self.body_bytes = self._payload_bytes = 0
        self.is_chunked = self.has_authorization = self.is_complete = self._has_head = False
        self._target = b""

    def feed_head(self, head: bytes) -> bool:
        """Start the next request; return whether its head is valid."""
        self._reset()
        # The parser would wait forever on input of another protocol, such as an HTTP/2 preface.
        return self._feed(head) and (self.is_complete or self.is_chunked or self.body_bytes > 0)

    def feed_body(self, data: bytes) -> int | None:
        """Parse part of the body and return its payload size; None if the part is invalid."""
        self._payload_bytes = 0
        return self._payload_bytes if self._feed(data) else None

    def _feed(self, data: bytes) -> bool:
        try:
            self._parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade):
            return False
        return self._has_head

    def on_message_begin(self) -> None:
        """Reject a second request head in the same data, since it would bypass the limits."""
        if self._has_head:
            raise httptools.HttpParserError

    def on_url(self, part: bytes) -> None:
        """Collect the request's target."""
        self._target += part

    def on_header(self, name: bytes, value: bytes) -> None:
        """Note the headers that announce a body or carry a credential. Ignore trailers."""
        if self._has_head:
            return
        self.header_count += 1
        name = name.lower()
        if name == b"content-length":
            self.body_bytes = int(value)
        elif name == b"transfer-encoding":
            self.is_chunked = True
        elif name == AUTHORIZATION_HEADER:
            self.has_authorization = True

    def on_headers_complete(self) -> None:
        """Refuse a target that uvicorn cannot turn into a path."""
        if not httptools.parse_url(self._target).path.isascii():
            raise httptools.HttpParserError
        self._has_head = True

    def on_body(self, body: bytes) -> None:
        """Count the payload."""
        self._payload_bytes += len(body)

    def on_message_complete(self) -> None:
        """Record the end of the request."""
        self.is_complete = True
