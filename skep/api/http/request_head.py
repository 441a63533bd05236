"""The parsed head of a request, and a cache of the heads that clients repeat."""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import unquote

import httptools
from msgspec import Struct

from skep.api.http.peers import AUTHORIZATION_HEADER

Header = tuple[bytes, bytes]

_MAX_CACHED_HEADS: Final = 128
_MAX_CACHED_HEAD_BYTES: Final = 1024
# These headers announce no body and no upgrade, and carry no secret.
_CACHEABLE_HEADERS: Final = frozenset(
    {
        b"accept",
        b"accept-encoding",
        b"connection",
        b"content-type",
        b"host",
        b"skep-author",
        b"skep-principal",
        b"user-agent",
    }
)


class RequestHead(Struct, frozen=True):
    """The request line and the headers. Requests share it, so it must not be modified.

    scope_items: the part of an ASGI scope that the request line determines.
    """

    scope_items: dict[str, Any]
    headers: list[Header]
    body_bytes: int
    is_chunked: bool
    expects_continue: bool
    has_authorization: bool
    keep_alive: bool


def build_head(
    parser: httptools.HttpRequestParser, target: bytes, headers: list[Header]
) -> RequestHead:
    """Return the head that the parser has just read."""
    url, fields, version = httptools.parse_url(target), dict(headers), parser.get_http_version()
    path = url.path.decode("ascii")
    return RequestHead(
        {
            "http_version": version,
            "method": parser.get_method().decode("ascii"),
            "path": unquote(path) if "%" in path else path,
            "raw_path": url.path,
            "query_string": url.query or b"",
        },
        headers,
        body_bytes=int(fields.get(b"content-length", 0)),
        is_chunked=b"transfer-encoding" in fields,
        expects_continue=fields.get(b"expect", b"").lower() == b"100-continue",
        has_authorization=AUTHORIZATION_HEADER in fields,
        keep_alive=version != "1.0" and parser.should_keep_alive(),
    )


class HeadCache(dict[bytes, RequestHead]):
    """Requests without a body, by their bytes. Clients that poll send the same ones again."""

    def add(self, raw: bytes, head: RequestHead) -> None:
        """Keep the head of a complete request, unless it is unusual."""
        is_plain = _CACHEABLE_HEADERS.issuperset(dict(head.headers))
        if is_plain and head.keep_alive and len(raw) <= _MAX_CACHED_HEAD_BYTES:
            if len(self) >= _MAX_CACHED_HEADS:
                self.clear()
            self[raw] = head
