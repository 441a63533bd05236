"""Encryption of data on disk."""

from __future__ import annotations

from typing import Protocol

from api.errors import Internal


class DecryptionFailed(Internal):
    """The data cannot be decrypted: wrong key, wrong associated data, or damaged."""

    def __init__(self) -> None:
        super().__init__("sealed data does not open: it is damaged, or was sealed by another key")


class Cipher(Protocol):
    """Authenticated encryption; thread-safe.

    Decryption needs the same `associated` bytes, which reveals a record that was moved to another
    location.
    """

    def seal(self, plain: bytes, associated: bytes) -> bytes:
        """Return the bytes encrypted with the newest key."""
        ...

    def open(self, sealed: bytes, associated: bytes) -> bytes:
        """Return the decrypted bytes. Errors: DecryptionFailed."""
        ...
