"""unlock.json: the unlock key, encrypted by an external service."""

from __future__ import annotations

import msgspec
from msgspec import Struct

from skep.api.errors import Internal
from skep.pki.keyring import UNLOCK_FILE

_VERSION = 1


class UnlockFile(Struct, frozen=True, kw_only=True):
    """Ciphertexts by the digest of their unlock key. There are two only during a rotation."""

    version: int = _VERSION
    ciphertexts: dict[str, bytes]


def encode_ciphertexts(ciphertexts: dict[str, bytes]) -> bytes:
    """Return the file's content."""
    return msgspec.json.format(msgspec.json.encode(UnlockFile(ciphertexts=ciphertexts)), indent=1)


def decode_ciphertexts(content: bytes) -> dict[str, bytes]:
    """Parse the file's content. Errors: Internal."""
    try:
        file = msgspec.json.decode(content, type=UnlockFile)
    except (msgspec.MsgspecError, ValueError) as error:
        raise Internal(f"{UNLOCK_FILE} is damaged") from error
    if file.version != _VERSION:
        raise Internal(f"{UNLOCK_FILE} was written by a newer release")
    return file.ciphertexts
