"""A small file beside raft.db that records the database's last transaction.

SQLite treats a damaged or missing write-ahead log as empty, and opens the older database. For
consensus, that could mean a forgotten vote or a lost acknowledged entry. So this file also keeps
each transaction's number, written after the commit without an fsync of its own: it survives a kill,
and after a power cut it can only be too low. A database behind its mark is refused.
"""

from __future__ import annotations

import fcntl
import os
import struct
import zlib
from pathlib import Path

_BODY = struct.Struct(">8sQ")
_MARK = struct.Struct(">8sQL")
_MAGIC = b"skepmark"


class MarkDamaged(Exception):
    """The file's content is damaged."""


class MarkLocked(Exception):
    """Another process uses the file."""


class CommitMark:
    """The number of the last transaction. Locks the file until closed."""

    def __init__(self, path: Path) -> None:
        """Open the file. Errors: MarkLocked, FileNotFoundError, OSError."""
        self.path = path
        self._file = os.open(path, os.O_RDWR | os.O_CLOEXEC)
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            os.close(self._file)
            raise MarkLocked(path) from error

    def read(self) -> int:
        """Return the number. Errors: MarkDamaged, OSError."""
        content = os.pread(self._file, _MARK.size + 1, 0)
        if len(content) != _MARK.size:
            raise MarkDamaged(self.path)
        magic, number, checksum = _MARK.unpack(content)
        if magic != _MAGIC or checksum != zlib.crc32(content[: _BODY.size]):
            raise MarkDamaged(self.path)
        return int(number)

    def write(self, number: int) -> None:
        """Store the number of a transaction that is already durable. Errors: OSError."""
        os.pwrite(self._file, _encode(number), 0)

    def sync(self) -> None:
        """Flush the file to disk. Errors: OSError."""
        os.fsync(self._file)

    def close(self) -> None:
        """Close and unlock the file."""
        os.close(self._file)


def create_mark(path: Path) -> None:
    """Create a durable mark with number 0. Errors: OSError."""
    file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
    try:
        os.pwrite(file, _encode(0), 0)
        os.fsync(file)
    finally:
        os.close(file)


def _encode(number: int) -> bytes:
    body = _BODY.pack(_MAGIC, number)
    return _MARK.pack(_MAGIC, number, zlib.crc32(body))
