"""Compute the digests by which the managers recognize a credential that they no longer store."""

from __future__ import annotations

import hmac
from typing import Final

_DIGEST_BYTES: Final = 16


def compute_digest(salt: str, data: bytes) -> bytes:
    """Return a value's salted digest. No response may contain it, since it confirms a guess."""
    return hmac.digest(salt.encode(), data, "sha256")[:_DIGEST_BYTES]
