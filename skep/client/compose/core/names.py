"""Turn the names that Compose accepts into names that a swarm accepts."""

from __future__ import annotations

import hashlib
import re
from typing import Final

_MAX_LENGTH: Final = 63
_DIGEST_LENGTH: Final = 8
_DNS_NAME: Final = re.compile(r"[a-zA-Z0-9](?:[-_a-zA-Z0-9]{0,61}[a-zA-Z0-9])?")
_FILE_NAME: Final = re.compile(r"[a-zA-Z0-9](?:[-_.a-zA-Z0-9]{0,62}[a-zA-Z0-9])?")


def to_valid_name(kind: str, name: str) -> str:
    """Return the name itself if objects of this top-level key may have it, else a derived one."""
    pattern = _DNS_NAME if kind in ("services", "networks") else _FILE_NAME
    return name if kind == "volumes" or pattern.fullmatch(name) else derive_name(name, name)


def derive_name(text: str, identity: str) -> str:
    """Return a valid name that resembles `text`, and differs for each identity."""
    digest = hashlib.sha256(identity.encode(errors="surrogateescape")).hexdigest()[:_DIGEST_LENGTH]
    stem = re.sub(r"[^-_a-zA-Z0-9]", "-", text)[: _MAX_LENGTH - _DIGEST_LENGTH - 1].strip("-_")
    return f"{stem}-{digest}" if stem else digest
