"""Split a session's token into a cookie and a key, so that no server has to store it.

The cookie is a one-time pad. The key is a fingerprint of the pad, followed by the masked token.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable
from typing import Final

from skep.api.access.credentials import TOKEN_PREFIX
from skep.dashboard.core.sessions import NoDashboardSession

PAD_BYTES: Final = 32
_FINGERPRINT_CHARS: Final = 16
_HEX_256_BITS: Final = re.compile(r"[0-9a-f]{64}")


def split_token(token: str, pad: bytes) -> tuple[str, str]:
    """Return the cookie and the key. `pad` has `PAD_BYTES` random bytes."""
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
