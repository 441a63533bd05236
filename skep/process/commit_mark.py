"""The commit mark: a sidecar file that has the number of a database's last synced transaction.

SQLite treats a damaged or missing write-ahead log as empty, and opens the older database. For
Raft, that could mean a forgotten vote; for the engine, containers without a record. The mark is
written after each such commit, without an fsync: it survives a process crash, and after a power
loss it can only be too low. A database whose sequence number is below the mark is rejected.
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
    """The mark file has a wrong size, magic number or checksum."""


class MarkLocked(Exception):
    """Another process holds the lock on the mark file."""


class CommitMark:
    """The sequence number of the last transaction. Holds an exclusive flock until closed."""

    def __init__(self, path: Path) -> None:
        """Open the file. Errors: MarkLocked, FileNotFoundError, OSError."""
        self.path = path
        self._fd = os.open(path, os.O_RDWR | os.O_CLOEXEC)
        try:
            fcntl.flock(self._fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            os.close(self._fd)
            raise MarkLocked(path) from error

    def read(self) -> int:
        """Return the sequence number. Errors: MarkDamaged, OSError."""
        content = os.pread(self._fd, _MARK.size + 1, 0)
        if len(content) != _MARK.size:
            raise MarkDamaged(self.path)
        magic, sequence, checksum = _MARK.unpack(content)
        if magic != _MAGIC or checksum != zlib.crc32(content[: _BODY.size]):
            raise MarkDamaged(self.path)
        return int(sequence)

    def write(self, sequence: int) -> None:
        """Store the sequence number of a transaction that is already durable. Errors: OSError."""
        os.pwrite(self._fd, _encode(sequence), 0)

    def sync(self) -> None:
        """Flush the file to disk. Errors: OSError."""
        os.fsync(self._fd)

    def close(self) -> None:
        """Close and unlock the file."""
        os.close(self._fd)


def create_mark(path: Path) -> None:
    """Create the mark file with sequence number 0, and fsync it. Errors: OSError."""
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
    try:
        os.pwrite(fd, _encode(0), 0)
        os.fsync(fd)
    finally:
        os.close(fd)


def _encode(sequence: int) -> bytes:
    body = _BODY.pack(_MAGIC, sequence)
    return _MARK.pack(_MAGIC, sequence, zlib.crc32(body))
