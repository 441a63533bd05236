"""Detect whether a response comes from the server, or from a proxy, load balancer or firewall.

Only the origin server's response is authoritative. Callers treat any other ("foreign") response
as an outage.

Source:  RFC 9209 (Proxy-Status); RFC 6585, section 6 (status 511).
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Final

_PROXY_STATUSES: Final = (
    HTTPStatus.PROXY_AUTHENTICATION_REQUIRED,
    HTTPStatus.NETWORK_AUTHENTICATION_REQUIRED,
)
# Traefik's response while a service has no healthy backend.
_NO_ROUTE_BODY: Final = b"404 page not found"
_PROXY_ERROR: Final = re.compile(r";\s*error=")
_HTML_PAGE: Final = re.compile(rb"<(!doctype html|html|head|body|title|h1)[\s>]", re.IGNORECASE)
_SNIFFED_BYTES: Final = 1024


@dataclass(frozen=True, slots=True)
class OutboundResponse:
    """A response with its body, or the start of the body.

    headers:    a case-insensitive mapping.
    is_relayed: the request used plain HTTP through a proxy, which may have written the response.
    """

    status: int
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    body: bytes = field(default=b"", repr=False)
    is_relayed: bool = False

    @property
    def is_html(self) -> bool:
        """Whether the body is a web page. Many frameworks label any text as HTML."""
        start = self.body[:_SNIFFED_BYTES].lstrip()
        return start.startswith(b"<") and bool(_HTML_PAGE.search(start))


def is_from_proxy(response: OutboundResponse) -> bool:
    """Return whether the status or a header shows that a proxy wrote the response."""
    return (
        response.status in _PROXY_STATUSES
        or "X-Squid-Error" in response.headers
        or bool(_PROXY_ERROR.search(response.headers.get("Proxy-Status", "")))
    )


def is_foreign(response: OutboundResponse, *, has_own_format: bool | None = None) -> bool:
    """Return whether a response came from an intermediary instead of the origin server.

    has_own_format: whether the body has the format that the server's protocol requires. Pass None
    if no format is expected, as for a webhook; only a proxy's typical error pages are then foreign.
    """
    if is_from_proxy(response):
        return True
    if has_own_format is not None:
        return not has_own_format
    is_not_found = response.status == HTTPStatus.NOT_FOUND
    if response.is_relayed:
        return is_not_found or response.is_html
    return is_not_found and response.body.strip() == _NO_ROUTE_BODY


def describe_foreign(response: OutboundResponse) -> str:
    """Describe a foreign response. Its body is left out, since error pages quote the URL."""
    page = " and a web page" if response.is_html else ""
    return f"a proxy or another server answered with status {response.status}{page}"
