"""Backup files: a readable first line, then the cluster's state in encrypted pieces.

Shape:   `skep-backup 1 <JSON>` and a line feed; then per piece its encrypted length (uint32,
         big-endian) and the piece: AES-256-GCM, nonce = 7 random bytes from the first line,
         piece number (uint32), 1 for the last piece or 0. The first line is authenticated with
         every piece.
This detects pieces that were changed, moved, left out or cut off at the end.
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

from api.errors import InvalidArgument
from manager.ports.backups import BackupHeader

PIECE_BYTES = 4 << 20
_MAGIC = b"skep-backup 1 "
_TAG_BYTES = 16
_KEY_BYTES = 32
_PREFIX_BYTES = 7
_HEAD_LIMIT = 4096
_KEY_FORM = "SKEPBACKUP-1-"


class BadBackup(InvalidArgument):
    """The file is no backup, is incomplete, or was encrypted with another key."""

    def __init__(self, why: str) -> None:
        super().__init__(f"cannot restore the backup: {why}")


class BadBackupKey(InvalidArgument):
    """The text is not a backup key."""

    def __init__(self) -> None:
        super().__init__(f"a backup's key begins with {_KEY_FORM} and has 43 characters more")


class BackupFiles:
    """Fulfils `Backups`."""

    def seal(
        self, about: BackupHeader, pieces: Iterable[bytes], known: str = ""
    ) -> tuple[str, Iterator[bytes]]:
        """Return the key in the form for operators, and the bytes of the backup.

        Creates a key if none is known.
        Errors:  BadBackupKey.
        """
        key = parse_key(known) if known else new_key()
        return format_key(key), seal(about, pieces, key)

    def open(self, path: Path, key: str) -> Iterator[bytes]:
        """Yield the pieces of a backup. Errors: BadBackup, BadBackupKey."""
        return unseal(path, parse_key(key))


def new_key() -> bytes:
    """Return a new key. It may serve all backups of a cluster, since their nonces differ."""
    return AESGCM.generate_key(bit_length=256)


def format_key(key: bytes) -> str:
    """Return a backup key in the form for operators."""
    return _KEY_FORM + base64.urlsafe_b64encode(key).rstrip(b"=").decode()


def parse_key(text: str) -> bytes:
    """Return the key from its text form. Errors: BadBackupKey."""
    try:
        raw = text.strip().removeprefix(_KEY_FORM).encode()
        key = base64.b64decode(raw + b"=" * (-len(raw) % 4), altchars=b"-_", validate=True)
    except ValueError:
        key = b""
    if not text.strip().startswith(_KEY_FORM) or len(key) != _KEY_BYTES:
        raise BadBackupKey
    return key


def seal(about: BackupHeader, pieces: Iterable[bytes], key: bytes) -> Iterator[bytes]:
    """Yield the bytes of a backup of the pieces, none larger than `PIECE_BYTES`."""
    prefix = os.urandom(_PREFIX_BYTES)
    about = msgspec.structs.replace(about, NoncePrefix=prefix.hex())
    head = _MAGIC + msgspec.json.encode(about) + b"\n"
    yield head
    cipher = AESGCM(key)
    for number, (piece, is_last) in enumerate(_with_last(pieces)):
        assert len(piece) <= PIECE_BYTES
        sealed = cipher.encrypt(_nonce(prefix, number, is_last=is_last), piece, head)
        yield struct.pack(">I", len(sealed)) + sealed


def unseal(path: Path, key: bytes) -> Iterator[bytes]:
    """Yield the pieces of a backup. The content is verified only once the iterator has ended.

    Errors:  BadBackup, possibly after some good pieces.
    """
    with _open(path) as file:
        head, about = _read_head(file)
        prefix = bytes.fromhex(about.NoncePrefix)
        cipher = AESGCM(key)
        for number, (sealed, is_last) in enumerate(_with_last(_read_pieces(file))):
            try:
                yield cipher.decrypt(_nonce(prefix, number, is_last=is_last), sealed, head)
            except InvalidTag:
                raise BadBackup("it is damaged, or this is not its key") from None


def _open(path: Path) -> BinaryIO:
    try:
        return path.open("rb")
    except OSError as error:
        raise BadBackup(f"{path}: {error.strerror}") from error


def _read_head(file: BinaryIO) -> tuple[bytes, BackupHeader]:
    head = file.readline(_HEAD_LIMIT)
    if not head.startswith(_MAGIC):
        raise BadBackup("the file is no backup of this format")
    try:
        about = msgspec.json.decode(head.removeprefix(_MAGIC), type=BackupHeader)
        prefix = bytes.fromhex(about.NoncePrefix)
    except (msgspec.MsgspecError, ValueError) as error:
        raise BadBackup("its first line is damaged") from error
    if len(prefix) != _PREFIX_BYTES:
        raise BadBackup("its first line is damaged")
    return head, about


def _read_pieces(file: BinaryIO) -> Iterator[bytes]:
    """Yield the encrypted pieces; a complete backup has at least one."""
    count = 0
    while length := file.read(4):
        size = struct.unpack(">I", length.ljust(4, b"\0"))[0]
        if len(length) < struct.calcsize(">I") or size > PIECE_BYTES + _TAG_BYTES:
            raise BadBackup("it is damaged")
        sealed = file.read(size)
        if len(sealed) < size:
            raise BadBackup("its end is missing")
        yield sealed
        count += 1
    if not count:
        raise BadBackup("its end is missing")


def _with_last(pieces: Iterable[bytes]) -> Iterator[tuple[bytes, bool]]:
    """Yield each piece, and whether it is the last; a single b"" if there are none."""
    held: bytes | None = None
    for piece in pieces:
        if held is not None:
            yield held, False
        held = piece
    yield held or b"", True


def _nonce(prefix: bytes, number: int, *, is_last: bool) -> bytes:
    return prefix + struct.pack(">IB", number, is_last)
