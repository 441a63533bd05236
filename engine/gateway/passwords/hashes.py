"""Compare a password with one of the hashes that `htpasswd` writes: bcrypt, MD5 and SHA-1."""

from __future__ import annotations

import ctypes
import hashlib
import hmac
from base64 import b64encode
from contextlib import suppress
from functools import cache
from typing import Final

_LIBRARIES: Final = ("libcrypt.so.1", "libcrypt.so.2")
_CRYPT_DATA_BYTES: Final = 1 << 18  # more than any library's `struct crypt_data`
_BCRYPT_PASSWORD_BYTES: Final = 72
_BCRYPT_DIGEST_LENGTH: Final = 31
_CRYPT_DIGITS: Final = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
_MD5_GROUPS: Final = ((0, 6, 12), (1, 7, 13), (2, 8, 14), (3, 9, 15), (4, 10, 5), (11,))


def is_right_password(password: bytes, hashed: bytes) -> bool:
    """Return whether the password matches. It blocks.

    Errors: ValueError for an unknown hash; OSError if the system's libcrypt cannot compute it.
    """
    if b"\0" in password:  # C would ignore the rest
        return False
    if hashed.startswith(b"{SHA}"):
        digest = hashlib.sha1(password, usedforsecurity=False).digest()
        return hmac.compare_digest(b"{SHA}" + b64encode(digest), hashed)
    match hashed.split(b"$"):
        case [b"", b"2a" | b"2b" | b"2y", _, _]:
            # bcrypt ignores the rest of a password, and libxcrypt refuses very long ones.
            computed = _crypt(password[:_BCRYPT_PASSWORD_BYTES], hashed)
            # Compare only the digests: the library rewrites the unused bits of a salt.
            start = -_BCRYPT_DIGEST_LENGTH
            return hmac.compare_digest(computed[start:], hashed[start:])
        case [b"", b"apr1" | b"1" as variant, salt, expected]:
            return hmac.compare_digest(_compute_md5_crypt(password, variant, salt), expected)
    raise ValueError("the hash is not bcrypt, MD5 or SHA-1")


@cache
def _load_library() -> ctypes.CDLL:
    for name in _LIBRARIES:
        with suppress(OSError):
            library = ctypes.CDLL(name)
            library.crypt_r.argtypes = [ctypes.c_char_p, ctypes.c_char_p, ctypes.c_void_p]
            library.crypt_r.restype = ctypes.c_char_p
            return library
    raise OSError("libcrypt is missing: install the package libcrypt1 or libxcrypt")


def _crypt(password: bytes, hashed: bytes) -> bytes:
    data = ctypes.create_string_buffer(_CRYPT_DATA_BYTES)
    computed: bytes | None = _load_library().crypt_r(password, hashed, data)
    if not computed or computed.startswith(b"*"):
        raise OSError("libcrypt cannot compute this bcrypt hash: it must be libxcrypt")
    return computed


def _compute_md5_crypt(password: bytes, variant: bytes, salt: bytes) -> bytes:
    """Return the last field of an MD5-crypt hash. libxcrypt lacks Apache's variant, `apr1`."""
    length = len(password)
    text = b"$".join((password, variant, salt))
    text += (_md5(password + salt + password) * length)[:length]
    for bit in range(length.bit_length()):
        text += b"\0" if length >> bit & 1 else password[:1]
    digest = _md5(text)
    for number in range(1000):
        middle = (salt if number % 3 else b"") + (password if number % 7 else b"")
        digest = _md5(password + middle + digest if number % 2 else digest + middle + password)
    return bytes(
        _CRYPT_DIGITS[int.from_bytes(digest[index] for index in group) >> 6 * digit & 63]
        for group in _MD5_GROUPS
        for digit in range(len(group) + 1)
    )


def _md5(data: bytes) -> bytes:
    return hashlib.md5(data, usedforsecurity=False).digest()
