"""Protect the dashboard against cross-site requests and DNS rebinding."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from skep.api.errors import Forbidden

RequestHeaders = Mapping[str, str]
"""A request's headers by their lower-case names."""

_LOOPBACK_HOST = re.compile(r"(127\.0\.0\.1|localhost)(:[0-9]{1,5})?")


def collect_headers(fields: Iterable[tuple[bytes, bytes]]) -> RequestHeaders:
    """Decode header fields. Repeated fields are joined, so that a guard sees all their values."""
    headers: dict[str, str] = {}
    for raw_name, raw_value in fields:
        name, value = raw_name.decode("latin-1").lower(), raw_value.decode("latin-1")
        separator = "; " if name == "cookie" else ", "
        headers[name] = f"{headers[name]}{separator}{value}" if name in headers else value
    return headers


def check_same_origin(headers: RequestHeaders, *, is_tls: bool) -> None:
    """Refuse a request from a page of another origin, even one on another port of this host.

    Browsers send Origin with every WebSocket, POST and DELETE, and with every cross-origin request
    that has a custom header. So a request without Origin is same-origin or has no session key.
    Errors:  Forbidden.
    """
    origin = f"{'https' if is_tls else 'http'}://{headers.get('host', '')}".lower()
    if (
        headers.get("origin", origin).lower() != origin
        or headers.get("sec-fetch-site", "same-origin") != "same-origin"
    ):
        raise Forbidden("the dashboard accepts requests only from its own pages")


def check_loopback_host(headers: RequestHeaders) -> None:
    """Reject a non-loopback Host header, to prevent DNS rebinding.

    Any port is accepted, since `ssh -L` may forward the dashboard to a different port.
    Errors:  Forbidden.
    """
    if not _LOOPBACK_HOST.fullmatch(headers.get("host", "").lower()):
        raise Forbidden("this dashboard responds only at 127.0.0.1 and localhost")
