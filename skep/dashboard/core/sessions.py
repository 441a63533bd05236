"""The messages of /dashboard/session, and a session's two credentials: a cookie and a key.

Browsers send cookies to every port of a host, and so to any published service. A session therefore
also needs a key, which the page keeps in origin-scoped web storage.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable
from typing import Final, Literal, TypeVar

import msgspec
from msgspec import Struct

from skep.api.access.credentials import TOKEN_PREFIX
from skep.api.errors import InvalidArgument, Unauthenticated
from skep.dashboard.core.guards import RequestHeaders
from skep.dashboard.core.responses import Header
from skep.dashboard.core.routes import ROOT
from skep.dashboard.core.streams import list_subprotocols

T = TypeVar("T")

KEY_HEADER: Final = "skep-session-key"
MAX_LOGIN_BYTES: Final = 32 << 10
_KEY_SUBPROTOCOL_PREFIX: Final = "key."

PAD_BYTES: Final = 32
_FINGERPRINT_CHARS: Final = 16
_HEX_256_BITS: Final = re.compile(r"[0-9a-f]{64}")


class NoDashboardSession(Unauthenticated):
    """The request lacks the session cookie or key, or the session has ended."""

    def __init__(self) -> None:
        super().__init__("you are not logged in to the dashboard")


class SessionStatus(Struct, frozen=True, rename="pascal"):
    """The response of `GET /dashboard/session`."""

    mode: Literal["loopback", "hosted"]
    name: str
    is_logged_in: bool
    providers: tuple[str, ...] = ()


class SessionCreateRequest(Struct, frozen=True, rename="pascal"):
    """The body of `POST /dashboard/session`: a token, or the result of single sign-on."""

    token: str = ""
    flow: str = ""
    callback: str = ""


class SessionCreateResponse(Struct, frozen=True, rename="pascal"):
    """The response of `POST /dashboard/session`."""

    key: str


class SessionCookie(Struct, frozen=True):
    """The cookie of one server. Its name includes the port, so that servers on one host coexist."""

    port: int
    is_tls: bool

    @property
    def name(self) -> str:
        """The cookie's name. Browsers accept a name with `__Secure-` only over TLS."""
        return f"{'__Secure-' if self.is_tls else ''}skep-session-{self.port}"

    def read(self, headers: RequestHeaders) -> list[str]:
        """Return all values of the cookie: a service on another port can set the same name."""
        cookies = (cookie.strip().partition("=") for cookie in headers.get("cookie", "").split(";"))
        return [value for name, _, value in cookies if name == self.name]

    def set(self, value: str, max_age_s: int | None = None) -> Header:
        """Return the header that stores the cookie, by default until the browser exits."""
        parts = [f"{self.name}={value}", f"Path={ROOT}", "HttpOnly", "SameSite=Strict"]
        if self.is_tls:
            parts.append("Secure")
        if max_age_s is not None:
            parts.append(f"Max-Age={max_age_s}")
        return "Set-Cookie", "; ".join(parts)

    def delete(self) -> Header:
        """Return the header that deletes the cookie."""
        return self.set("", max_age_s=0)


def read_session_key(headers: RequestHeaders) -> str:
    """Return the key from its header or a WebSocket's subprotocols; "" if there is none."""
    for subprotocol in list_subprotocols(headers):
        if subprotocol.startswith(_KEY_SUBPROTOCOL_PREFIX):
            return subprotocol.removeprefix(_KEY_SUBPROTOCOL_PREFIX)
    return headers.get(KEY_HEADER, "")


def decode_login(body: bytes, request_type: type[T]) -> T:
    """Decode the body of a login request. Errors: InvalidArgument."""
    try:
        return msgspec.json.decode(body, type=request_type)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise InvalidArgument(f"invalid login request: {error}") from error


def split_token(token: str, pad: bytes) -> tuple[str, str]:
    """Split a session's token into a cookie and a key, so that no server has to store it.

    The cookie is the one-time pad `pad`, which has `PAD_BYTES` random bytes. The key is a
    fingerprint of the pad, followed by the masked token.
    """
    cookie = pad.hex()
    return cookie, _compute_fingerprint(cookie) + _xor(token.removeprefix(TOKEN_PREFIX), cookie)


def join_token(cookies: Iterable[str], key: str) -> str:
    """Return the token, from the cookie that belongs to the key. Errors: NoDashboardSession."""
    fingerprint, masked = key[:_FINGERPRINT_CHARS], key[_FINGERPRINT_CHARS:]
    for cookie in filter(_HEX_256_BITS.fullmatch, cookies):
        if _HEX_256_BITS.fullmatch(masked) and _compute_fingerprint(cookie) == fingerprint:
            return TOKEN_PREFIX + _xor(masked, cookie)
    raise NoDashboardSession


def _compute_fingerprint(cookie: str) -> str:
    return hashlib.sha256(cookie.encode()).hexdigest()[:_FINGERPRINT_CHARS]


def _xor(first: str, second: str) -> str:
    return f"{int(first, 16) ^ int(second, 16):064x}"
