"""Recognize the tokens and certificates that a cluster issues to its users."""

from __future__ import annotations

import hashlib
import re
from typing import Final

TOKEN_PREFIX: Final = "skep_"  # noqa: S105 - not a password
ONE_TIME_TOKEN_PREFIX: Final = f"{TOKEN_PREFIX}once_"
AUTHORITY_NAME: Final = "Skep users"
"""The common name of the user CA, which issues certificates only to users who log in."""
_TOKEN: Final = re.compile(rf"({ONE_TIME_TOKEN_PREFIX}|{TOKEN_PREFIX})[0-9a-f]{{64}}")


def hide_tokens(text: str) -> str:
    """Redact any tokens in a text, in case a user pasted one by mistake."""
    return _TOKEN.sub(r"\1hidden", text)


def get_token_fingerprint(token: str) -> str:
    """Return the fingerprint of the managers' CA that a token ends with; "" if it has none."""
    match = re.fullmatch(rf"{_TOKEN.pattern}_([0-9a-f]{{64}})", token)
    return match[2] if match else ""


def compute_credential_id(content: bytes) -> str:
    """Return the id of a token or of a DER-encoded certificate."""
    return hashlib.sha256(content).hexdigest()


def is_authority_name(common_name: str) -> bool:
    """Return whether this is the name of the user CA, ignoring case and spacing as X.509 does."""
    return common_name.lower().split() == AUTHORITY_NAME.lower().split()


def find_bearer_token(authorization: bytes) -> bytes | None:
    """Return the token in an Authorization header; None unless it has Skep's prefix."""
    scheme, _, token = authorization.partition(b" ")
    token = token.strip()
    is_own = scheme.lower() == b"bearer" and token.startswith(TOKEN_PREFIX.encode())
    return token if is_own else None
