"""Determine when credentials expire. Without a lease, the expiry field varies by secrets engine."""

from __future__ import annotations

import json
import re
from base64 import b64decode, urlsafe_b64decode
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import datetime
from itertools import islice
from typing import Any, Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_ssh_public_identity

from skep.api.labels.value_types import parse_duration
from skep.vault.core.responses import VaultResponse
from skep.vault.core.values import get_version

_KV_MOUNT_TYPES: Final = ("kv", "generic", "cubbyhole")
_DURATION_FIELDS: Final = ("ttl", "token_ttl", "expires_in")
_TIME_FIELDS: Final = (
    "expiration",
    "expiration_time",
    "expire_time",
    "expires_at",
    "expires_at_seconds",
)
_MAX_SECONDS: Final = 10**11
# Bound the search for tokens and certificates, because it runs on the event loop.
_MAX_MATCHES: Final = 20
_MAX_SEARCHED_BYTES: Final = 256 << 10
_JWT_CLAIMS: Final = re.compile(rb"(?<![\w-])eyJ[\w-]++\.([\w-]++)\.")
_SSH_CERTIFICATE: Final = re.compile(
    rb"(?:ssh|ecdsa)-[\w-]{1,20}-cert-v01@openssh\.com [A-Za-z0-9+/=]++"
)
_PEM_BODY: Final = re.compile(rb"-----BEGIN CERTIFICATE-----([^-]*+)")
# Vault rotates a static role's password shortly after its TTL reaches zero.
_ROTATION_MARGIN_S: Final = 1.0
_MAX_ROTATION_POLL_S: Final = 60.0
_ROTATION_BACKOFF_FACTOR: Final = 0.25


def is_from_kv_store(response: VaultResponse) -> bool:
    """Return whether the response comes from a key-value store, whose field names are arbitrary."""
    if response.mount_type:
        return response.mount_type in _KV_MOUNT_TYPES
    # Older Vault versions omit `mount_type`. KV v2 has a version; KV v1 has a TTL but no lease ID.
    return get_version(response) is not None or (response.ttl_s > 0 and not response.lease_id)


def find_rotation_delay_s(response: VaultResponse, epoch_s: float) -> float | None:
    """Return the seconds until a static role's password is rotated; None for other responses."""
    data = response.data or {}
    countdown_s = _parse_seconds(data.get("ttl"))
    if "last_vault_rotation" not in data or countdown_s is None or is_from_kv_store(response):
        return None
    last_rotation_s = _parse_time(data["last_vault_rotation"])
    period_s = _parse_seconds(data.get("rotation_period"))
    if countdown_s > 0 or not (last_rotation_s and period_s):
        return max(countdown_s, 1) + _ROTATION_MARGIN_S
    # Back off while a rotation is overdue, so that a failing rotation is not polled every second.
    poll_s = (epoch_s - last_rotation_s - period_s) * _ROTATION_BACKOFF_FACTOR
    return min(max(poll_s, _ROTATION_MARGIN_S), _MAX_ROTATION_POLL_S)


def find_lifetime_s(
    response: VaultResponse, values: Iterable[bytes], epoch_s: float
) -> float | None:
    """Return the seconds until the earliest expiry that renewing the lease cannot extend.

    The result is None if there is no such expiry, and zero or negative if the credentials have
    already expired. `epoch_s` is the current Unix time.
    values:  the data of the secrets that were rendered from the response.
    """
    data = {} if is_from_kv_store(response) else response.data or {}
    texts = [*values, *(value.encode() for value in data.values() if isinstance(value, str))]
    expiries_s = [*_iter_expiries(b"\n".join(texts)[:_MAX_SEARCHED_BYTES])]
    durations_s: list[float] = []
    if not response.lease_id and "last_vault_rotation" not in data:
        expiries_s += filter(None, (_parse_time(data.get(name)) for name in _TIME_FIELDS))
        durations_s += filter(None, (_parse_seconds(data.get(name)) for name in _DURATION_FIELDS))
    lifetimes_s = [time_s - epoch_s for time_s in expiries_s]
    if durations_s or response.lease_id:
        # Ignore timestamps in the past: they may be due to clock skew, which durations are not
        # affected by.
        lifetimes_s = [lifetime_s for lifetime_s in lifetimes_s if lifetime_s > 0]
    return min([*durations_s, *lifetimes_s], default=None)


def _iter_expiries(text: bytes) -> Iterator[float]:
    """Yield the expiries of the JWTs, SSH certificates and X.509 leaf certificates in a text."""
    for pattern, read in (
        (_JWT_CLAIMS, _read_jwt_expiry),
        (_SSH_CERTIFICATE, _read_ssh_expiry),
        (_PEM_BODY, _read_x509_expiry),
    ):
        for match in islice(pattern.finditer(text), _MAX_MATCHES):
            with suppress(ValueError, RecursionError, UnsupportedAlgorithm, x509.InvalidVersion):
                if time_s := _parse_seconds(read(match)):
                    yield time_s


def _read_jwt_expiry(match: re.Match[bytes]) -> Any:
    claims = json.loads(urlsafe_b64decode(match[1] + b"=="))
    return claims.get("exp") if isinstance(claims, Mapping) else None


def _read_ssh_expiry(match: re.Match[bytes]) -> Any:
    return getattr(load_ssh_public_identity(match[0]), "valid_before", None)


def _read_x509_expiry(match: re.Match[bytes]) -> Any:
    body = match[1].replace(rb"\r", b"").replace(rb"\n", b"")  # JSON escapes line breaks
    certificate = x509.load_der_x509_certificate(b64decode(body))
    with suppress(x509.ExtensionNotFound, x509.DuplicateExtension, x509.UnsupportedGeneralNameType):
        if certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca:
            return None  # ignore CAs, since a bundle may include an expired CA
    return certificate.not_valid_after_utc.timestamp()


def _parse_seconds(value: object) -> float | None:
    """Convert a number or a duration such as `1h` to seconds.

    Returns None if the value is invalid, or so large that it means "never".
    """
    if isinstance(value, str):
        duration_ns = parse_duration(f"{value[:20]}s" if value.isdecimal() else value[:100])
        value = None if duration_ns is None else duration_ns / 1e9
    if isinstance(value, bool) or not isinstance(value, int | float):
        return None
    return float(value) if 0 <= value < _MAX_SECONDS else None


def _parse_time(value: object) -> float | None:
    """Parse a Unix or RFC 3339 timestamp. Go's zero time means "never", and returns None."""
    if isinstance(value, str) and not value.isdecimal():
        with suppress(ValueError, OverflowError):
            time = datetime.fromisoformat(value)
            return _parse_seconds(time.timestamp()) if time.tzinfo else None
        return None
    return _parse_seconds(value)
