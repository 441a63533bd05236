"""Encryption of data on disk: AES-256-GCM with the newest data key.

Format:  1 byte version, key number (uint32, big-endian), 12 bytes nonce, ciphertext and tag.
The nonce is a counter with a random initial value, so it does not repeat however much is written.
With a random nonce for each record, AES-GCM would be safe for at most 2^32 records.
"""

from __future__ import annotations

import itertools
import os
import struct
from collections.abc import Callable
from typing import Protocol

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from skep.api.errors import Internal
from skep.pki.keyring import Keyring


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


_VERSION = 1
_HEADER = struct.Struct(">BI")
_NONCE_BYTES = 12
_NONCE_MODULUS = 1 << 96
_TAG_BYTES = 16
OVERHEAD_BYTES = _HEADER.size + _NONCE_BYTES + _TAG_BYTES


class KeyringCipher:
    """Implements `Cipher` with a keyring, to which new keys may be added at any time."""

    def __init__(self, ring: Callable[[], Keyring]) -> None:
        self._ring = ring
        self._ciphers: dict[int, AESGCM] = {}
        # `next` on an itertools.count is atomic, so threads never get the same nonce.
        self._nonce_counter = itertools.count(int.from_bytes(os.urandom(_NONCE_BYTES)))

    def seal(self, plain: bytes, associated: bytes) -> bytes:
        """Return the bytes encrypted with the newest key."""
        key_number = self._ring().newest_number
        nonce = (next(self._nonce_counter) % _NONCE_MODULUS).to_bytes(_NONCE_BYTES)
        header = _HEADER.pack(_VERSION, key_number)
        return (
            header + nonce + self._get_cipher(key_number).encrypt(nonce, plain, header + associated)
        )

    def open(self, sealed: bytes, associated: bytes) -> bytes:
        """Return the decrypted bytes. Errors: DecryptionFailed."""
        header, nonce = sealed[: _HEADER.size], sealed[_HEADER.size : _HEADER.size + _NONCE_BYTES]
        try:
            return self._get_cipher(parse_key_number(sealed)).decrypt(
                nonce, sealed[_HEADER.size + _NONCE_BYTES :], header + associated
            )
        except InvalidTag:
            raise DecryptionFailed from None

    def _get_cipher(self, key_number: int) -> AESGCM:
        cipher = self._ciphers.get(key_number)
        if cipher is None:
            key = self._ring().data.get(key_number)
            if key is None:
                raise DecryptionFailed
            cipher = self._ciphers[key_number] = AESGCM(key)
        return cipher


def parse_key_number(sealed: bytes) -> int:
    """Return the number of the data key used for a ciphertext. Errors: DecryptionFailed."""
    if len(sealed) < OVERHEAD_BYTES:
        raise DecryptionFailed
    version, key_number = _HEADER.unpack_from(sealed)
    if version != _VERSION:
        raise DecryptionFailed
    return int(key_number)
