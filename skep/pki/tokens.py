"""Join tokens and unlock keys in text form, for users to copy.

    SWMTKN-1-<50 characters>-<25 characters>   digest of the root certificate, and a secret
    SWMKEY-1-<43 characters>                   the key that unlocks a locked manager

The digest identifies the cluster: a node trusts only managers whose root matches it.
Source:  the formats are Docker's, for compatibility with its CLI and with users' scripts.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import re
import secrets
from dataclasses import dataclass, field

from skep.api.swarm_errors import InvalidUnlockKey, MalformedJoinToken

_BASE36_DIGITS = "0123456789abcdefghijklmnopqrstuvwxyz"
_DIGEST_LENGTH = 50  # 256 bits
_SECRET_LENGTH = 25  # 128 bits
_SECRET_BYTES = 16
_UNLOCK_KEY_BYTES = 32
_TOKEN = re.compile(r"SWMTKN-1-([0-9a-z]{50})-([0-9a-z]{25})")
_UNLOCK_KEY_PREFIX = "SWMKEY-1-"


@dataclass(frozen=True, slots=True)
class JoinToken:
    """A parsed token: the root's SHA-256 and the secret. `repr` hides the secret."""

    root_digest: bytes
    secret: str = field(repr=False)

    def text(self) -> str:
        """Return the token in text form."""
        digest = _to_base36(int.from_bytes(self.root_digest), _DIGEST_LENGTH)
        return f"SWMTKN-1-{digest}-{self.secret}"


def new_join_token(root_der: bytes) -> JoinToken:
    """Return a token with a new secret for the cluster with this root certificate."""
    secret = int.from_bytes(secrets.token_bytes(_SECRET_BYTES))
    return JoinToken(root_digest(root_der), _to_base36(secret, _SECRET_LENGTH))


def root_digest(root_der: bytes) -> bytes:
    """Return a root certificate's digest for tokens: SHA-256 of its DER form."""
    return hashlib.sha256(root_der).digest()


def parse_join_token(text: str) -> JoinToken:
    """Parse a token. Errors: MalformedJoinToken."""
    match = _TOKEN.fullmatch(text.strip())
    if match is None:
        raise MalformedJoinToken
    digest = int(match[1], 36)
    if digest.bit_length() > 256:
        raise MalformedJoinToken
    return JoinToken(digest.to_bytes(32), match[2])


def new_unlock_key() -> bytes:
    """Return a new key-encryption key."""
    return secrets.token_bytes(_UNLOCK_KEY_BYTES)


def format_unlock_key(key: bytes) -> str:
    """Return an unlock key in text form."""
    return _UNLOCK_KEY_PREFIX + base64.b64encode(key).decode().rstrip("=")


def redact_unlock_keys(text: str) -> str:
    """Remove unlock keys from the output of another program."""
    return re.sub(rf"{_UNLOCK_KEY_PREFIX}\S*", "(the unlock key)", text)


def parse_unlock_key(text: str) -> bytes:
    """Parse an unlock key. Errors: InvalidUnlockKey."""
    text = text.strip()
    body = text.removeprefix(_UNLOCK_KEY_PREFIX)
    if body == text:
        raise InvalidUnlockKey
    try:
        key = base64.b64decode(body + "=" * (-len(body) % 4), validate=True)
    except (binascii.Error, ValueError):
        raise InvalidUnlockKey from None
    if len(key) != _UNLOCK_KEY_BYTES or format_unlock_key(key) != text:
        raise InvalidUnlockKey
    return key


def _to_base36(number: int, length: int) -> str:
    digits = []
    while number:
        number, digit = divmod(number, 36)
        digits.append(_BASE36_DIGITS[digit])
    return "".join(reversed(digits)).rjust(length, "0")
