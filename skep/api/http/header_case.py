"""Capitalize header names as Docker does: `Api-Version`, where ASGI uses lower case.

Header names are case-insensitive, but shell scripts often grep for Docker's spelling.
"""

from __future__ import annotations

import asyncio
from functools import lru_cache

_CONTINUE_STATUS_LINE = b"HTTP/1.1 100 "


def canonicalize_head(head: bytes) -> bytes:
    """Return a response head (status line and headers) with canonical header names."""
    first, *lines = head.split(b"\r\n")
    return b"\r\n".join([first, *map(_canonicalize_line, lines)])


def _canonicalize_line(line: bytes) -> bytes:
    name, colon, value = line.partition(b":")
    return canonical_name(name) + colon + value


@lru_cache(maxsize=128)
def canonical_name(name: bytes) -> bytes:
    """Return the canonical form of a header name, such as `Content-Type`."""
    return name.title()


class CanonicalHeaderTransport:
    """Wraps the transport of one response, and capitalizes the header names in its head."""

    def __init__(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self._is_head_pending = True

    def write(self, data: bytes) -> None:
        """Send bytes of the response."""
        if self._is_head_pending and not data.startswith(_CONTINUE_STATUS_LINE):
            self._is_head_pending = False
            data = canonicalize_head(data)
        self._transport.write(data)

    def is_closing(self) -> bool:
        """Return whether the connection is closed, or about to be."""
        return self._transport.is_closing()

    def close(self) -> None:
        """Close the connection after flushing buffered data."""
        self._transport.close()
