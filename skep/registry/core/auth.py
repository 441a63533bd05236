"""Registry authentication: credential headers, challenges and bearer tokens.

Source:  RFC 9110 section 11 (challenges), the distribution project's token specification.
"""

from __future__ import annotations

import base64
import ipaddress
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlencode, urlsplit

import msgspec

from skep.api.errors import Forbidden, InvalidArgument
from skep.api.references import DEFAULT_DOMAIN
from skep.api.types.registry import AuthConfig

_MAX_HEADER_LENGTH = 64 << 10
_HUB_HOSTS = frozenset({"", "index.docker.io", "registry-1.docker.io", "auth.docker.io"})
_DEFAULT_TTL_S = 60
_MAX_TTL_S = 86_400
# The `token` rule of RFC 9110, section 5.6.2.
_TCHARS = r"[!#$%&'*+.^_`|~0-9A-Za-z-]+"
_SCHEME = re.compile(rf"\s*({_TCHARS})(?:\s+|$)")
_PARAMETER = re.compile(rf'\s*,?\s*({_TCHARS})\s*=\s*(?:"((?:[^"\\]|\\.)*)"|({_TCHARS}))\s*')


class MalformedAuth(InvalidArgument):
    """The X-Registry-Auth header is not a base64url-encoded JSON object."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"invalid X-Registry-Auth header: {reason}")


@dataclass(frozen=True, slots=True)
class Challenge:
    """An authentication scheme that a registry offers; `scheme` is in lower case."""

    scheme: str
    parameters: Mapping[str, str] = field(default_factory=dict)


class BearerToken(msgspec.Struct, frozen=True):
    """A bearer token, valid for `ttl_s` seconds from now, with an optional refresh token."""

    value: str
    ttl_s: float
    refresh_token: str = ""


class _TokenResponse(msgspec.Struct):
    token: str | None = None
    access_token: str | None = None
    expires_in: float | None = None
    refresh_token: str | None = None


def auth_from_header(header: str) -> AuthConfig | None:
    """Return the credentials in an X-Registry-Auth header, or None if it has none.

    Clients differ, so parsing is lenient: base64 may be standard or URL-safe, with or without
    padding; keys are case-insensitive; and null counts as absent.
    Errors:  MalformedAuth.
    """
    return _parse_auth(_decode_header(header))


def auths_from_header(header: str) -> dict[str, AuthConfig]:
    """Parse an X-Registry-Config header into credentials by registry domain.

    The keys are registry addresses in any form: `https://index.docker.io/v1/`, `host:5000`.
    Errors:  MalformedAuth.
    """
    auths: dict[str, AuthConfig] = {}
    for address, values in _decode_header(header).items():
        if isinstance(values, dict) and (auth := _parse_auth(values)) is not None:
            auths[registry_domain(address)] = auth
    return auths


def registry_domain(address: str) -> str:
    """Convert a registry's address to the domain that image references use."""
    host = address.removeprefix("https://").removeprefix("http://").partition("/")[0]
    return DEFAULT_DOMAIN if host in _HUB_HOSTS else host


def _decode_header(header: str) -> dict[str, Any]:
    """Decode a header's JSON object, or return {} if the header is empty. Errors: MalformedAuth."""
    header = header.strip()
    if len(header) > _MAX_HEADER_LENGTH:
        raise MalformedAuth("too long")
    try:
        return msgspec.json.decode(_from_base64(header) or b"{}", type=dict[str, Any] | None) or {}
    except (ValueError, msgspec.MsgspecError, RecursionError) as error:
        raise MalformedAuth(str(error)) from error


def _parse_auth(values: Mapping[str, Any]) -> AuthConfig | None:
    """Convert a JSON object to credentials, or to None if it is empty. Errors: MalformedAuth."""
    fields = {key.lower(): value for key, value in values.items() if value is not None}
    try:
        auth = msgspec.convert(fields, AuthConfig)
    except msgspec.MsgspecError as error:
        raise MalformedAuth(str(error)) from error
    return expand_auth_field(auth) if auth != AuthConfig() else None


def expand_auth_field(auth: AuthConfig) -> AuthConfig:
    """Decode the `auth` field into username and password, unless a username is already set."""
    if not auth.auth or auth.username:
        return auth
    try:
        username, colon, password = _from_base64(auth.auth).decode().partition(":")
    except ValueError as error:
        raise MalformedAuth("auth is not base64 of user:password") from error
    if not colon:
        raise MalformedAuth("auth is not base64 of user:password")
    return msgspec.structs.replace(auth, username=username, password=password.strip("\0"), auth="")


def _from_base64(text: str) -> bytes:
    """Decode standard or URL-safe base64, with or without padding. Errors: ValueError."""
    unpadded = text.strip().rstrip("=").replace("+", "-").replace("/", "_")
    return base64.b64decode(unpadded + "=" * (-len(unpadded) % 4), altchars=b"-_", validate=True)


def parse_challenges(headers: Sequence[str]) -> list[Challenge]:
    """Parse WWW-Authenticate headers, in order. Malformed parts are skipped."""
    challenges: list[Challenge] = []
    for header in headers:
        rest = header[:_MAX_HEADER_LENGTH]
        while match := _SCHEME.match(rest):
            rest = rest[match.end() :]
            parameters: dict[str, str] = {}
            while parameter := _PARAMETER.match(rest):
                rest = rest[parameter.end() :]
                quoted, bare = parameter[2], parameter[3]
                value = bare if quoted is None else re.sub(r"\\(.)", r"\1", quoted)
                parameters.setdefault(parameter[1].lower(), value)
            challenges.append(Challenge(match[1].lower(), parameters))
            rest = rest.lstrip(" ,\t")
    return challenges


def basic_auth_header(auth: AuthConfig) -> str:
    """Return the Authorization header for HTTP Basic authentication."""
    pair = f"{auth.username}:{auth.password}".encode()
    return f"Basic {base64.b64encode(pair).decode()}"


def check_realm(realm: str, registry_url: str, *, allow_http: bool) -> None:
    """Reject a token server URL (the challenge's `realm`) that is unsafe to contact.

    The URL must use http or https, and must not contain userinfo. It must not downgrade from https
    to http unless `allow_http` is set. It must not be loopback or link-local (as cloud metadata
    services are), unless the registry is too.

    Errors:  Forbidden.
    """
    try:
        realm_parts, registry_parts = urlsplit(realm), urlsplit(registry_url)
        host, _ = realm_parts.hostname or "", realm_parts.port
    except ValueError as error:
        raise Forbidden(f"the registry names a malformed token server: {realm[:200]!r}") from error
    if realm_parts.scheme not in {"http", "https"} or not host or realm_parts.username is not None:
        raise Forbidden(f"the registry names a malformed token server: {realm[:200]!r}")
    if realm_parts.scheme == "http" and registry_parts.scheme == "https" and not allow_http:
        raise Forbidden(f"refusing to send credentials to {host} without TLS")
    if is_local_host(host) and not is_local_host(registry_parts.hostname or ""):
        raise Forbidden(f"refusing the token server {host}: it is an address of this machine")


def is_local_host(host: str) -> bool:
    """Return whether a host is loopback or link-local, without resolving its name."""
    if host == "localhost" or host.endswith(".localhost"):
        return True
    try:
        address = ipaddress.ip_address(host.strip("[]"))
    except ValueError:
        return host.isdecimal() or host.lower().startswith("0x")
    mapped = getattr(address, "ipv4_mapped", None) or address
    return bool(mapped.is_loopback or mapped.is_link_local or mapped.is_unspecified)


def build_token_query(challenge: Challenge, scope: str, auth: AuthConfig | None) -> str:
    """Return the query string of a token request, with one `scope` parameter per scope."""
    fields = [("account", auth.username)] if auth is not None and auth.username else []
    fields += [("scope", name) for name in select_scopes(challenge, scope)]
    if service := challenge.parameters.get("service"):
        fields.append(("service", service))
    return urlencode(fields)


def build_refresh_form(challenge: Challenge, scope: str, refresh_token: str) -> dict[str, str]:
    """Return the form fields of an OAuth2 request that uses a refresh token."""
    return {
        "grant_type": "refresh_token",
        "service": challenge.parameters.get("service", ""),
        "client_id": "skep",
        "scope": " ".join(select_scopes(challenge, scope)),
        "refresh_token": refresh_token,
    }


def select_scopes(challenge: Challenge, scope: str) -> list[str]:
    """Split `scope` into the scopes to request; if it is empty, use the challenge's scope."""
    return (scope or challenge.parameters.get("scope", "")).split()


def parse_token_response(document: bytes) -> BearerToken:
    """Extract the token from a token server's response. Errors: InvalidArgument."""
    try:
        response = msgspec.json.decode(document, type=_TokenResponse)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidArgument(f"the token server's response is malformed: {error}") from error
    value = response.token or response.access_token or ""
    return new_token(value, response.expires_in or 0, response.refresh_token or "")


def new_token(value: str, ttl_s: float, refresh_token: str = "") -> BearerToken:
    """Return a token with a clamped TTL; 0 selects the default TTL. Errors: InvalidArgument."""
    if not value or not value.isascii() or not value.isprintable():
        raise InvalidArgument("the token server's response has no usable token")
    return BearerToken(value, min(max(ttl_s or _DEFAULT_TTL_S, 0), _MAX_TTL_S), refresh_token)
