"""The backup file format: a plaintext header line, then the cluster state in encrypted chunks.

Header:  `skep-backup 1 <JSON>` and a newline. It is the associated data of every chunk.
Chunk:   the ciphertext's length (uint32, big-endian), then the AES-256-GCM ciphertext.
Nonce:   7 random bytes from the header, the chunk number (uint32), and a last-chunk flag (1 byte).

This detects modified, reordered and missing chunks, and a truncated file.
"""

from __future__ import annotations

import base64
import os
import struct
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import BinaryIO

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from manager.state.backup_codec import BackupHeader
from skep.api.errors import InvalidArgument

CHUNK_BYTES = 4 << 20
_MAGIC = b"skep-backup 1 "
_LENGTH_BYTES = 4
_TAG_BYTES = 16
_KEY_BYTES = 32
_NONCE_PREFIX_BYTES = 7
_MAX_HEADER_BYTES = 4096
_KEY_PREFIX = "SKEPBACKUP-1-"


class BadBackup(InvalidArgument):
    """The file is not a backup, is incomplete, or was encrypted with another key."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"cannot restore the backup: {reason}")


class BadBackupKey(InvalidArgument):
    """The text is not a backup key."""

    def __init__(self) -> None:
        super().__init__(f"a backup's key begins with {_KEY_PREFIX} followed by 43 characters")


class AesGcmBackupCodec:
    """Implements `BackupCodec`."""

    def seal(
        self, header: BackupHeader, chunks: Iterable[bytes], existing_key: str = ""
    ) -> tuple[str, Iterator[bytes]]:
        """Encrypt a snapshot; return the key in text form, and the content of the backup file.

        Creates a key unless `existing_key` is given.
        Errors:  BadBackupKey.
        """
        key = parse_key(existing_key) if existing_key else new_key()
        return format_key(key), seal(header, chunks, key)

    def open(self, path: Path, key: str) -> Iterator[bytes]:
        """Yield the chunks of a backup. Errors: BadBackup, BadBackupKey."""
        return unseal(path, parse_key(key))


def new_key() -> bytes:
    """Generate a key. All backups of a cluster may share one key, since their nonces differ."""
    return AESGCM.generate_key(bit_length=256)


def format_key(key: bytes) -> str:
    """Return a backup key in the text form that operators see."""
    return _KEY_PREFIX + base64.urlsafe_b64encode(key).rstrip(b"=").decode()


def parse_key(text: str) -> bytes:
    """Return the key from its text form. Errors: BadBackupKey."""
    try:
        raw = text.strip().removeprefix(_KEY_PREFIX).replace("-", "+").replace("_", "/")
        key = base64.b64decode(raw + "=" * (-len(raw) % 4), validate=True)
    except ValueError:
        key = b""
    if not text.strip().startswith(_KEY_PREFIX) or len(key) != _KEY_BYTES:
        raise BadBackupKey
    return key


def seal(header: BackupHeader, chunks: Iterable[bytes], key: bytes) -> Iterator[bytes]:
    """Yield the header line and the encrypted chunks. No chunk may exceed `CHUNK_BYTES`."""
    nonce_prefix = os.urandom(_NONCE_PREFIX_BYTES)
    header = msgspec.structs.replace(header, NoncePrefix=nonce_prefix.hex())
    header_line = _MAGIC + msgspec.json.encode(header) + b"\n"
    yield header_line
    cipher = AESGCM(key)
    for number, (chunk, is_last) in enumerate(_flag_last(chunks)):
        assert len(chunk) <= CHUNK_BYTES
        sealed = cipher.encrypt(
            _build_nonce(nonce_prefix, number, is_last=is_last), chunk, header_line
        )
        yield struct.pack(">I", len(sealed)) + sealed


def unseal(path: Path, key: bytes) -> Iterator[bytes]:
    """Yield the decrypted chunks. The backup is fully verified only after the last chunk.

    Errors:  BadBackup, possibly after some valid chunks were yielded.
    """
    with _open(path) as file:
        header_line, header = _read_header(file)
        nonce_prefix = bytes.fromhex(header.NoncePrefix)
        cipher = AESGCM(key)
        for number, (sealed, is_last) in enumerate(_flag_last(_read_chunks(file))):
            try:
                yield cipher.decrypt(
                    _build_nonce(nonce_prefix, number, is_last=is_last), sealed, header_line
                )
            except InvalidTag:
                raise BadBackup("it is damaged, or this is not its key") from None


def _open(path: Path) -> BinaryIO:
    try:
        return path.open("rb")
    except OSError as error:
        raise BadBackup(f"{path}: {error.strerror}") from error


def _read_header(file: BinaryIO) -> tuple[bytes, BackupHeader]:
    header_line = file.readline(_MAX_HEADER_BYTES)
    if not header_line.startswith(_MAGIC):
        raise BadBackup("the file is not a backup in this format")
    try:
        header = msgspec.json.decode(header_line.removeprefix(_MAGIC), type=BackupHeader)
        nonce_prefix = bytes.fromhex(header.NoncePrefix)
    except (msgspec.MsgspecError, ValueError) as error:
        raise BadBackup("its first line is damaged") from error
    if len(nonce_prefix) != _NONCE_PREFIX_BYTES:
        raise BadBackup("its first line is damaged")
    return header_line, header


def _read_chunks(file: BinaryIO) -> Iterator[bytes]:
    """Yield the encrypted chunks; a complete backup has at least one."""
    count = 0
    while length_prefix := file.read(_LENGTH_BYTES):
        (size,) = struct.unpack(">I", length_prefix.ljust(_LENGTH_BYTES, b"\0"))
        if len(length_prefix) < _LENGTH_BYTES or size > CHUNK_BYTES + _TAG_BYTES:
            raise BadBackup("it is damaged")
        sealed = file.read(size)
        if len(sealed) < size:
            raise BadBackup("its end is missing")
        yield sealed
        count += 1
    if not count:
        raise BadBackup("its end is missing")


def _flag_last(chunks: Iterable[bytes]) -> Iterator[tuple[bytes, bool]]:
    """Yield (chunk, is_last) pairs; for empty input, yield one empty chunk."""
    pending: bytes | None = None
    for chunk in chunks:
        if pending is not None:
            yield pending, False
        pending = chunk
    yield pending or b"", True


def _build_nonce(nonce_prefix: bytes, number: int, *, is_last: bool) -> bytes:
    return nonce_prefix + struct.pack(">IB", number, is_last)
