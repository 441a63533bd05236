"""The interface for encryption at rest."""

from __future__ import annotations

from typing import Protocol

from skep.api.errors import Internal


class DecryptionFailed(Internal):
    """The data cannot be decrypted: wrong key, wrong associated data, or damaged."""

    def __init__(self) -> None:
        super().__init__("cannot decrypt: the data is damaged, or was encrypted with another key")


class Cipher(Protocol):
    """Authenticated encryption with associated data (AEAD); thread-safe.

    Decryption needs the same `associated` bytes, so a record that was moved to another location
    fails to decrypt.
    """

    def seal(self, plain: bytes, associated: bytes) -> bytes:
        """Return the bytes encrypted with the newest key."""
        ...

    def open(self, sealed: bytes, associated: bytes) -> bytes:
        """Return the decrypted bytes. Errors: DecryptionFailed."""
        ...
