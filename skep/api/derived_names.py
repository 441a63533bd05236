"""Derive a valid name for a stack's object whose own name is too long or has other characters."""

from __future__ import annotations

import hashlib
import re
from typing import Final

_MAX_LENGTH: Final = 63
_DIGEST_LENGTH: Final = 8


def derive_name(text: str, identity: str) -> str:
    """Return a valid name made of the sanitized `text` and a hash of `identity`."""
    digest = hashlib.sha256(identity.encode(errors="surrogateescape")).hexdigest()[:_DIGEST_LENGTH]
    stem = re.sub(r"[^-_a-zA-Z0-9]", "-", text)[: _MAX_LENGTH - _DIGEST_LENGTH - 1].strip("-_")
    return f"{stem}-{digest}" if stem else digest
