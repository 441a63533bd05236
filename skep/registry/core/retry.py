"""Decide whether and when to retry a failed registry request.

Source:  RFC 9110, section 10.2.3 (Retry-After).
"""

from __future__ import annotations

from datetime import UTC, datetime

from skep.api.errors import SkepError
from skep.registry.core.errors import RegistryBusy, RegistryUnreachable, TooManyRequests

_BACKOFF_S = (0.2, 1.0, 3.0, 6.0)
_MAX_DELAY_S = 60
_HTTP_DATE = "%a, %d %b %Y %H:%M:%S GMT"


def is_temporary(error: SkepError) -> bool:
    """Return whether a failed transfer may succeed if it is retried."""
    return isinstance(error, (RegistryUnreachable, RegistryBusy))


def is_temporary_for_manifest(error: SkepError) -> bool:
    """Return whether to retry the first request of a pull.

    Network errors are not retried, so that a mistyped host name fails immediately. A rate-limited
    request is retried only if the response has Retry-After, since pull quotas take hours to reset.
    """
    if isinstance(error, TooManyRequests):
        return error.retry_after_s is not None
    return isinstance(error, RegistryBusy)


def retry_delay_s(error: SkepError, attempt: int) -> float | None:
    """Return the backoff after failed attempt number `attempt`, counted from 1.

    Returns None if the registry's Retry-After exceeds `_MAX_DELAY_S`.
    """
    requested_s = (error.retry_after_s or 0) if isinstance(error, RegistryBusy) else 0
    if requested_s > _MAX_DELAY_S:
        return None
    return max(requested_s, _BACKOFF_S[min(attempt, len(_BACKOFF_S)) - 1])


def parse_retry_after(header: str, now_s: float) -> float | None:
    """Parse a Retry-After header into seconds. Return None if it is missing or invalid."""
    if header.isascii() and header.isdecimal():
        return float(header)
    try:
        retry_at = datetime.strptime(header, _HTTP_DATE).replace(tzinfo=UTC)
    except ValueError:
        return None
    return max(0.0, retry_at.timestamp() - now_s)
