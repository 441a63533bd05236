"""Decode Vault's responses, and classify its errors."""

from __future__ import annotations

import re
from http import HTTPStatus
from typing import Any, Final

import msgspec
from msgspec import Struct

from process.printable import sanitize_line
from vault.errors import (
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
_PROXY_STATUSES: Final = range(HTTPStatus.BAD_GATEWAY, HTTPStatus.GATEWAY_TIMEOUT + 1)


class VaultToken(Struct, frozen=True, kw_only=True):
    """A token. It expires `ttl_s` after the response, or never if that is 0."""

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

    def __repr__(self) -> str:
        return f"VaultResponse(ttl_s={self.ttl_s})"


class _ErrorResponse(Struct):
    errors: list[str] | None = None
    warnings: list[str] | None = None


def decode_response(path: str, status: int, body: bytes) -> VaultResponse:
    """Return the response to a request for `path`. Errors: a subclass of VaultError."""
    if status == HTTPStatus.NO_CONTENT:
        return VaultResponse()
    if status != HTTPStatus.OK:
        raise _to_error(path, status, _get_reason(body))
    try:
        return msgspec.json.decode(body, type=VaultResponse)
    except (msgspec.MsgspecError, ValueError, RecursionError):
        raise VaultUnavailable(
            f"the response for {path} is not from Vault; check Vault's address"
        ) from None


def _to_error(path: str, status: int, reason: str) -> VaultError:  # noqa: PLR0911 - one for each case
    detail = f": {reason}" if reason else ""
    if status == HTTPStatus.SERVICE_UNAVAILABLE and "sealed" in reason:
        return VaultSealed("Vault is sealed")
    if status in _PROXY_STATUSES and not reason:
        return VaultUnreachable(f"cannot reach Vault: its proxy answers with status {status}")
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR or status in _TEMPORARY_STATUSES:
        return VaultUnavailable(f"Vault failed with status {status} for {path}{detail}")
    if status == HTTPStatus.FORBIDDEN:
        return VaultDenied(f"Vault denied access to {path}{detail}")
    if status == HTTPStatus.NOT_FOUND:
        return VaultNotFound(f"Vault has no value at {path}{detail}")
    if status < HTTPStatus.BAD_REQUEST:
        return VaultUnavailable(
            f"Vault answered with status {status} for {path}; redirects are not followed, so use "
            "the address of its active server or load balancer"
        )
    return VaultRefused(f"Vault refused the request for {path}{detail or f': status {status}'}")


def _get_reason(body: bytes) -> str:
    """Return Vault's explanation as one short line of printable text."""
    try:
        response = msgspec.json.decode(body, type=_ErrorResponse)
    except (msgspec.MsgspecError, ValueError, RecursionError):
        return ""
    text = " ".join(response.errors or response.warnings or ())[: 2 * _MAX_REASON_LENGTH]
    words = [word for word in _ERROR_COUNT.sub("", text).split() if word != "*"]
    return sanitize_line(" ".join(words), _MAX_REASON_LENGTH)
