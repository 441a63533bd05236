"""Build random values in the formats of `skep.generate`."""

from __future__ import annotations

import base64
import string
from collections.abc import Callable
from typing import Final, TypeAlias
from uuid import UUID

from msgspec import Struct

from skep.api.labels.table.secrets import GENERATE_FORMAT, GENERATE_LENGTH, ValueFormat

RandomBytes: TypeAlias = Callable[[int], bytes]
"""Returns the given number of bytes from a cryptographic generator."""

_CHARACTER_CLASSES: Final = (string.ascii_uppercase, string.ascii_lowercase, string.digits)
_ALPHABET: Final = "".join(_CHARACTER_CLASSES)
# Bytes from this value on are discarded: they would favour the first characters of the alphabet.
_UNBIASED_LIMIT: Final = 256 - 256 % len(_ALPHABET)
_UUID_BYTES: Final = 16


class ValueSpec(Struct, frozen=True):
    """A value to generate. `length` counts a password's characters, and otherwise random bytes."""

    format: ValueFormat = GENERATE_FORMAT.default_value
    length: int = GENERATE_LENGTH.default_value


def generate_value(spec: ValueSpec, random_bytes: RandomBytes) -> bytes:
    """Return a new value, without a trailing newline."""
    match spec.format:
        case ValueFormat.PASSWORD:
            return _generate_password(spec.length, random_bytes).encode()
        case ValueFormat.HEX:
            return random_bytes(spec.length).hex().encode()
        case ValueFormat.BASE64:
            return base64.b64encode(random_bytes(spec.length))
        case ValueFormat.BASE64URL:
            return base64.urlsafe_b64encode(random_bytes(spec.length)).rstrip(b"=")
        case ValueFormat.UUID:
            return str(UUID(bytes=random_bytes(_UUID_BYTES), version=4)).encode()
        case ValueFormat.BYTES:
            return random_bytes(spec.length)


def _generate_password(length: int, random_bytes: RandomBytes) -> str:
    """Return letters and digits, with at least one of each class, as password policies demand."""
    while True:
        numbers = [byte for byte in random_bytes(2 * length) if byte < _UNBIASED_LIMIT][:length]
        password = "".join(_ALPHABET[number % len(_ALPHABET)] for number in numbers)
        if len(password) == length and all(set(password) & set(c) for c in _CHARACTER_CLASSES):
            return password
