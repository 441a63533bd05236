"""Build the dashboard's responses, each with the security headers."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec import Struct

from skep.api.errors import Overloaded, SkepError, TooManyFailures, Unavailable
from skep.dashboard.core.routes import ROOT

Header = tuple[str, str]

CONTENT_SECURITY_POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'"
)
SECURITY_HEADERS: Final[tuple[Header, ...]] = (
    ("Content-Security-Policy", CONTENT_SECURITY_POLICY),
    ("X-Content-Type-Options", "nosniff"),
    ("Referrer-Policy", "same-origin"),  # with no-referrer, browsers may send "Origin: null"
    ("Cross-Origin-Opener-Policy", "same-origin"),
    ("Cross-Origin-Resource-Policy", "same-origin"),
)
API_HEADERS: Final[tuple[Header, ...]] = (
    *SECURITY_HEADERS,
    ("Content-Type", "application/json"),
    ("Cache-Control", "no-store"),
)


class BadGateway(Unavailable):
    """The dashboard's server cannot reach the API: 502."""

    http = 502


class DashboardResponse(Struct, frozen=True):
    """A complete response. The server adds Content-Length."""

    status: int
    headers: tuple[Header, ...]
    body: bytes = b""


def render_json(value: object, *headers: Header) -> DashboardResponse:
    """Return a successful response with a JSON body."""
    return DashboardResponse(200, (*API_HEADERS, *headers), msgspec.json.encode(value))


def render_no_content(*headers: Header) -> DashboardResponse:
    """Return a successful response without a body."""
    return DashboardResponse(204, (*API_HEADERS, *headers))


def render_api_response(status: int, body: bytes, retry_after: str = "") -> DashboardResponse:
    """Relay an API response. Of its headers, only Retry-After reaches the browser."""
    is_delay = retry_after.isascii() and retry_after.isdecimal()
    headers = (*API_HEADERS, ("Retry-After", retry_after)) if is_delay else API_HEADERS
    return DashboardResponse(status, headers, body)


def render_error(error: SkepError) -> DashboardResponse:
    """Return an error in the API's format."""
    delay = str(error.retry_after_s) if isinstance(error, Overloaded | TooManyFailures) else ""
    return render_api_response(error.http, msgspec.json.encode({"message": error.message}), delay)


def render_redirect() -> DashboardResponse:
    """Redirect to the dashboard's home page."""
    return DashboardResponse(302, (*SECURITY_HEADERS, ("Location", ROOT)))
