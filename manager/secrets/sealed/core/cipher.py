"""Encrypt values with AES-256-GCM. The associated data names the one place where a value opens."""

from __future__ import annotations

import base64
from typing import Final

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.padding import PKCS7

from skep.api.errors import InvalidArgument
from skep.api.sealed_values import SealedValue

KEY_BYTES: Final = 32
NONCE_BYTES: Final = 12
_PADDING: Final = PKCS7(64 * 8)  # hides the length of a password


def encrypt_value(
    key: bytes, header: SealedValue, secret: str, variable: str, data: bytes, *, nonce: bytes
) -> SealedValue:
    """Return `header` with the ciphertext of `data`. The nonce must be random."""
    padder = _PADDING.padder()
    padded = padder.update(data) + padder.finalize()
    encrypted = AESGCM(key).encrypt(nonce, padded, _encode_binding(header, secret, variable))
    ciphertext = base64.urlsafe_b64encode(nonce + encrypted).decode().rstrip("=")
    return header._replace(ciphertext=ciphertext)


def decrypt_value(key: bytes, value: SealedValue, secret: str, variable: str) -> bytes:
    """Return the data of a value. Errors: InvalidArgument."""
    binding = _encode_binding(value, secret, variable)
    try:
        raw = base64.urlsafe_b64decode(value.ciphertext + "=" * (-len(value.ciphertext) % 4))
        padded = AESGCM(key).decrypt(raw[:NONCE_BYTES], raw[NONCE_BYTES:], binding)
        unpadder = _PADDING.unpadder()
        return unpadder.update(padded) + unpadder.finalize()
    except (InvalidTag, ValueError):
        raise InvalidArgument(
            "the line was sealed for another secret or variable, or has been edited: restore it, "
            "or seal the value again"
        ) from None


def _encode_binding(value: SealedValue, secret: str, variable: str) -> bytes:
    return msgspec.json.encode([str(value._replace(ciphertext="")), secret, variable])
