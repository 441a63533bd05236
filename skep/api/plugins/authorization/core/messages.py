"""The messages of the protocol, and their users, addresses and headers.

Source: Docker's documentation, "Access authorization plugin".
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final
from urllib.parse import quote

from msgspec import Struct, field

from skep.api.access.credentials import hide_tokens
from skep.api.access.principal import SERVICE_PREFIX, Principal, PrincipalKind
from skep.api.versions import Version, format_version

_WITHHELD_HEADERS: Final = frozenset(
    {
        b"authorization",
        b"cookie",
        b"proxy-authorization",
        b"set-cookie",
        b"x-registry-auth",
        b"x-registry-config",
    }
)
_OWN_HEADER_PREFIX: Final = b"skep-"  # a backup's key, and principals that a client has forged
_VERSION_PREFIX: Final = re.compile(rb"/+v[0-9]")
_SAFE_PATH_CHARACTERS: Final = "/:@!$&'*+(),;=~"


class AuthorizationRequest(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A client's request and, in the second call, its response. Certificates are in PEM."""

    User: str = ""
    UserAuthNMethod: str = ""
    RequestMethod: str
    RequestUri: str
    RequestBody: bytes = b""
    RequestHeaders: dict[str, str] = field(default_factory=dict)
    RequestPeerCertificates: list[bytes] = field(default_factory=list)
    ResponseStatusCode: int = 0
    ResponseBody: bytes = b""
    ResponseHeaders: dict[str, str] = field(default_factory=dict)


class AuthorizationResponse(Struct, frozen=True):
    """A plugin's decision, with the reason for a denial."""

    Allow: bool = False
    Msg: str = ""


def describe_user(principal: Principal, login_name: str) -> tuple[str, str]:
    """Return `User` and `UserAuthNMethod`. As in Docker, clients of the socket have neither."""
    match principal.kind:
        case PrincipalKind.CERTIFICATE:
            return principal.name, "TLS"
        case PrincipalKind.LOGIN if login_name:
            return login_name, "TLS"
        case PrincipalKind.TOKEN if login_name:
            return login_name, "token"
        case PrincipalKind.SERVICE:
            return SERVICE_PREFIX + principal.name, "socket"
        case _:
            return "", ""


def build_uri(raw_path: bytes | None, version: Version, path: str, query: bytes) -> str:
    """Return the address by which the request is routed, so that no spelling evades a rule.

    raw_path: as the client wrote it; None if another process has passed the request on.
    """
    has_version = raw_path is None or _VERSION_PREFIX.match(raw_path)
    prefix = f"/v{format_version(version)}" if has_version else ""
    suffix = f"?{query.decode('latin-1')}" if query else ""
    return hide_tokens(prefix + quote(path, safe=_SAFE_PATH_CHARACTERS) + suffix)


def select_headers(headers: Iterable[tuple[bytes, bytes]]) -> dict[str, str]:
    """Return the headers without credentials. Of a repeated one, routes too read the first."""
    selected: dict[str, str] = {}
    for name, value in headers:
        if name not in _WITHHELD_HEADERS and not name.startswith(_OWN_HEADER_PREFIX):
            selected.setdefault(name.decode("latin-1").title(), value.decode("latin-1"))
    return selected
