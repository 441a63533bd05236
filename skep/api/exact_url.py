"""Build URLs that aiohttp sends verbatim."""

from __future__ import annotations

from urllib.parse import quote, urlsplit

from yarl import URL

_PRINTABLE = "".join(map(chr, range(0x21, 0x7F)))


def exact_url(text: str) -> URL:
    """Return a URL whose path and query keep their escapes, as Go's HTTP client sends them.

    aiohttp normalizes a string (`%2F` becomes `/`), which invalidates signed URLs. This function
    escapes only characters that a request line cannot contain.
    Errors:  ValueError.
    """
    parts = urlsplit(text)
    origin = URL(f"{parts.scheme}://{parts.netloc}")
    target = f"{parts.path}?{parts.query}" if parts.query else parts.path
    return URL(f"{origin}{quote(target, _PRINTABLE, errors='surrogateescape')}", encoded=True)
