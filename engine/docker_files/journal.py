"""The write-ahead journal of a JSON log, so that a crash neither loses nor duplicates lines.

    1. write `.pending`    the new checkpoint, with the output and its offset in the JSON log
    2. append the output
    3. write `.committed`  the same checkpoint without the output
    4. empty `.pending`

Each file has a checksum, and is written only while the other file is valid. The files are
overwritten in place, because on ext4 a rename over an existing file forces a flush to disk.
"""

from __future__ import annotations

import os
import zlib
from pathlib import Path
from typing import BinaryIO

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from engine.logs.core.line_reader import BufferedOutput
from engine.logs.ports import FilePosition

_PENDING, _COMMITTED = ".pending", ".committed"
_CHECKSUM_BYTES = 4
_FILE_MODE = 0o640


class JournalEntry(Struct, frozen=True):
    """A checkpoint: the CRI log is converted up to `position`.

    The checkpoint takes effect once `output` has been written to the JSON log at `offset`.
    """

    position: FilePosition | None = None
    buffered: BufferedOutput = BufferedOutput()
    output: bytes = b""
    offset: int = 0


def load(directory: Path) -> JournalEntry:
    """Return the newest valid entry. Errors: OSError."""
    return _read(directory / _PENDING) or _read(directory / _COMMITTED) or JournalEntry()


def begin(directory: Path, entry: JournalEntry) -> None:
    """Record an entry before its output is appended. Errors: OSError."""
    _write(directory / _PENDING, entry)


def commit(directory: Path, entry: JournalEntry) -> None:
    """Record that an entry's output is complete. Errors: OSError."""
    _write(directory / _COMMITTED, replace(entry, output=b""))
    with open_file(directory / _PENDING) as file:
        file.truncate()


def open_file(path: Path, flags: int = 0) -> BinaryIO:
    """Open or create a file without following symlinks: log shippers may write to its directory."""
    flags |= os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK
    return open(path, "r+b", opener=lambda name, _: os.open(name, flags, _FILE_MODE))


def _write(path: Path, entry: JournalEntry) -> None:
    encoded = msgspec.msgpack.encode(entry)
    with open_file(path) as file:
        file.write(zlib.crc32(encoded).to_bytes(_CHECKSUM_BYTES) + encoded)
        file.truncate()


def _read(path: Path) -> JournalEntry | None:
    with open_file(path) as file:
        checksum, encoded = file.read(_CHECKSUM_BYTES), file.read()
    if not encoded or int.from_bytes(checksum) != zlib.crc32(encoded):
        return None
    return msgspec.msgpack.decode(encoded, type=JournalEntry)
