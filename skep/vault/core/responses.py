"""Decode Vault's responses, classify its errors, and add troubleshooting hints.

A status code is trusted only if the body is in Vault's format. Any other response is from a proxy
or another server, and means that Vault was not reached: a proxy without a backend may return 404.
"""

from __future__ import annotations

import re
from http import HTTPStatus
from typing import Any, Final

import msgspec
from msgspec import UNSET, Struct, UnsetType

from skep.process.printable import sanitize_line
from skep.vault.errors import (
    VaultDenied,
    VaultError,
    VaultNotFound,
    VaultRefused,
    VaultSealed,
    VaultUnavailable,
    VaultUnreachable,
)

_MAX_REASON_LENGTH: Final = 300
_ERROR_COUNT: Final = re.compile(r"\d{1,9} errors? occurred:")
# 412: a standby has not caught up yet.
_TEMPORARY_STATUSES: Final = (HTTPStatus.PRECONDITION_FAILED, HTTPStatus.TOO_MANY_REQUESTS)
_REDIRECT_STATUSES: Final = range(HTTPStatus.MULTIPLE_CHOICES, HTTPStatus.BAD_REQUEST)
# Vault's HTTP library sends this text, not Vault's JSON.
_NEEDS_TLS: Final = b"Client sent an HTTP request to an HTTPS server"

UNKNOWN_KEY_HINT: Final = "give Vault the output of `skep identity keys --format pem`"


class VaultToken(Struct, frozen=True, kw_only=True):
    """A token. It expires `ttl_s` seconds after the response, or never if `ttl_s` is 0."""

    value: str = msgspec.field(name="client_token")
    ttl_s: int = msgspec.field(default=0, name="lease_duration")
    is_renewable: bool = msgspec.field(default=False, name="renewable")

    def __repr__(self) -> str:
        return f"VaultToken(ttl_s={self.ttl_s})"


class VaultResponse(Struct, frozen=True, kw_only=True):
    """A successful response. `lease_id` is "" if the data has no lease."""

    data: dict[str, Any] | None = None
    lease_id: str = ""
    ttl_s: int = msgspec.field(default=0, name="lease_duration")
    is_renewable: bool = msgspec.field(default=False, name="renewable")
    auth: VaultToken | None = None
    warnings: list[str] | None = None
    mount_type: str = ""

    def __repr__(self) -> str:
        return f"VaultResponse(ttl_s={self.ttl_s})"


class _Envelope(Struct):
    """The fields by which Vault's responses are recognized."""

    errors: list[str] | UnsetType | None = UNSET
    warnings: list[str] | UnsetType | None = UNSET
    lease_id: str | UnsetType = UNSET
    auth: VaultToken | None = None
    data: dict[str, msgspec.Raw] | None = None


def decode_response(path: str, status: int, body: bytes) -> VaultResponse:
    """Decode the response to a request for `path`. Errors: a subclass of VaultError."""
    if status == HTTPStatus.NO_CONTENT:
        return VaultResponse()
    if status in _REDIRECT_STATUSES:
        raise VaultUnavailable(
            f"Vault answered with status {status} for {path}; redirects are not followed, so use "
            "the address of its active server or load balancer"
        )
    try:
        envelope = msgspec.json.decode(body, type=_Envelope)
        if status == HTTPStatus.OK and _is_result(envelope):
            return msgspec.json.decode(body, type=VaultResponse)
    except (msgspec.MsgspecError, ValueError, RecursionError):
        envelope = _Envelope()
    if status >= HTTPStatus.BAD_REQUEST and _is_error(envelope):
        raise _to_error(path, status, _get_reason(envelope))
    if body.startswith(_NEEDS_TLS):
        raise VaultUnreachable("cannot reach Vault: its port needs an address with https://")
    raise VaultUnreachable(
        f"cannot reach Vault: a proxy or another server answers with status {status}; if that "
        "lasts, check Vault's address"
    )


def _is_result(envelope: _Envelope) -> bool:
    return envelope.lease_id is not UNSET or envelope.auth is not None or envelope.data is not None


def _is_error(envelope: _Envelope) -> bool:
    # For a deleted KV version, Vault returns 404 with a normal result body and no `errors` list.
    return envelope.errors is not UNSET or envelope.lease_id is not UNSET


def _to_error(path: str, status: int, reason: str) -> VaultError:
    detail = f": {reason}" if reason else ""
    if status == HTTPStatus.SERVICE_UNAVAILABLE and "sealed" in reason:
        return VaultSealed("Vault is sealed")
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR or status in _TEMPORARY_STATUSES:
        return VaultUnavailable(f"Vault failed with status {status} for {path}{detail}")
    if status == HTTPStatus.FORBIDDEN:
        return VaultDenied(f"Vault denied access to {path}{detail}")
    if status == HTTPStatus.NOT_FOUND:
        return VaultNotFound(f"Vault has no value at {path}{detail}")
    return VaultRefused(f"Vault refused the request for {path}{detail or f': status {status}'}")


def _get_reason(envelope: _Envelope) -> str:
    """Return Vault's explanation as one short line of printable text."""
    text = " ".join(envelope.errors or envelope.warnings or ())[: 2 * _MAX_REASON_LENGTH]
    words = [word for word in _ERROR_COUNT.sub("", text).split() if word != "*"]
    return sanitize_line(" ".join(words), _MAX_REASON_LENGTH)


def is_unknown_key(error: VaultRefused) -> bool:
    """Return whether Vault refused a login because of the token's signature."""
    return "token signature" in error.message


def explain_login_error(error: VaultRefused, auth_path: str) -> VaultRefused:
    """Add a troubleshooting hint to a login error, if its likely cause is known."""
    if is_unknown_key(error):
        return VaultRefused(f"Vault does not trust the cluster's signing key: {UNKNOWN_KEY_HINT}")
    if isinstance(error, VaultDenied | VaultNotFound):
        return VaultRefused(
            f"Vault denied the login at auth/{auth_path}: check that the JWT method is enabled"
        )
    return error


def explain_read_error(error: VaultRefused, path: str, stack: str, role: str) -> VaultRefused:
    """Add a troubleshooting hint to a read error, if its likely cause is known.

    The `vault kv` commands insert `data/` into KV v2 paths implicitly. No policy matches a path
    that lacks it, so the message suggests the corrected path.
    """
    if isinstance(error, VaultDenied):
        message = f"Vault denies stack {stack} access to {path}: check the policies of role {role}"
    elif isinstance(error, VaultNotFound):
        message = f"Vault has no value at {path}"
    else:
        return error
    if "/data/" not in path and "creds/" not in path:
        message += f"; with KV version 2, write {path.replace('/', '/data/', 1)}"
    return type(error)(message)
