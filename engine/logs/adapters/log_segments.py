"""The files of one log: the current `X`, and the rotated `X.1`, `X.2.gz` and so on.

A compressed file stores the inode number of the original file in the FNAME field of its gzip
header. A reader that still has the original open uses it to find its position in the sequence.
"""

from __future__ import annotations

import contextlib
import gzip
import os
import stat
import threading
import zlib
from dataclasses import dataclass
from pathlib import Path

import structlog

from engine.logs.core.log_renderer import TIMESTAMP_BYTES

log = structlog.get_logger(__name__)

_FNAME_FLAG = 0x08
_HEADER_BYTES = 10
_CHUNK_BYTES = 1 << 20
_GZIP_LEVEL = 1  # logs compress well even at the fastest level


@dataclass(slots=True)
class Segment:
    """An open log file, current or rotated; `decompress` makes a gzipped file seekable."""

    fd: int
    device: int
    inode: int
    is_compressed: bool
    start: bytes = b""

    def read_first_bytes(self, directory: Path) -> bytes:
        """Return the file's first bytes, and cache them in `start`. Errors: OSError."""
        self.decompress(directory)
        if len(self.start) < TIMESTAMP_BYTES:
            self.start = os.pread(self.fd, TIMESTAMP_BYTES, 0)
        return self.start

    def is_same(self, other: Segment) -> bool:
        """Return whether both segments are the same log file, compressed or not."""
        return (self.device, self.inode) == (other.device, other.inode)

    def close(self) -> None:
        """Close the file."""
        os.close(self.fd)

    def decompress(self, directory: Path) -> None:
        """Decompress into an anonymous file, ignoring a corrupt tail. Errors: OSError."""
        if not self.is_compressed:
            return
        plain_fd = os.open(directory, os.O_TMPFILE | os.O_RDWR | os.O_CLOEXEC, 0o600)
        try:
            with (
                os.fdopen(os.dup(self.fd), "rb") as compressed,
                gzip.open(compressed) as decompressed,
            ):
                while chunk := decompressed.read(_CHUNK_BYTES):
                    _write_all(plain_fd, chunk)
        except (EOFError, gzip.BadGzipFile, zlib.error) as error:
            log.warning("log.damaged", directory=str(directory), reason=str(error))
        except BaseException:
            os.close(plain_fd)
            raise
        os.close(self.fd)
        self.fd, self.is_compressed = plain_fd, False


def list_rotated_files(path: Path) -> dict[int, Path]:
    """Return the rotated files by number, where 1 is the newest.

    If a number has both a compressed and an uncompressed file, the uncompressed file is used.
    """
    by_number: dict[int, Path] = {}
    with contextlib.suppress(FileNotFoundError), os.scandir(path.parent) as entries:
        for entry in entries:
            stem, is_compressed = entry.name.removesuffix(".gz"), entry.name.endswith(".gz")
            base, _, number = stem.rpartition(".")
            if base != path.name or not number.isdecimal():
                continue
            if not is_compressed or int(number) not in by_number:
                by_number[int(number)] = path.with_name(entry.name)
    return by_number


def shift_files(path: Path) -> None:
    """Rename `X.1` to `X.2` and so on, up to the first free number, then `X` to `X.1`."""
    rotated = list_rotated_files(path)
    first_free = next(n for n in range(1, len(rotated) + 2) if n not in rotated)
    for number in range(first_free - 1, 0, -1):
        suffix = ".gz" if rotated[number].suffix == ".gz" else ""
        rotated[number].rename(path.with_name(f"{path.name}.{number + 1}{suffix}"))
    path.rename(path.with_name(f"{path.name}.1"))


def open_segments(path: Path) -> list[Segment]:
    """Open all files of a log, oldest first."""
    rotated = list_rotated_files(path)
    files = [*(rotated[number] for number in sorted(rotated, reverse=True)), path]
    return [segment for file in files if (segment := open_segment(file)) is not None]


def open_segment(path: Path) -> Segment | None:
    """Open a log file; return None if it is missing or not a regular file."""
    try:
        fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK)
    except FileNotFoundError:
        return None
    except OSError as error:
        log.warning("log.unreadable", path=str(path), errno=error.errno)
        return None
    info = os.fstat(fd)
    if not stat.S_ISREG(info.st_mode):
        os.close(fd)
        return None
    is_compressed = path.suffix == ".gz"
    inode = _read_original_inode(fd) if is_compressed else info.st_ino
    return Segment(fd, info.st_dev, inode, is_compressed)


def compress(path: Path, rename_lock: threading.Lock) -> None:
    """Replace a rotated file by `path`.gz. Errors: OSError."""
    temporary = path.with_name(f"{path.name}.gz.tmp")
    try:
        _write_gzip(path, temporary)
    except OSError:
        temporary.unlink(missing_ok=True)  # the disk may be full, so free the space
        raise
    with rename_lock:
        temporary.rename(path.with_name(f"{path.name}.gz"))
        path.unlink()


def _write_gzip(path: Path, target: Path) -> None:
    with path.open("rb") as plain, target.open("wb") as out:
        info = os.fstat(plain.fileno())
        os.fchmod(out.fileno(), 0o640)
        with gzip.GzipFile(
            str(info.st_ino), "wb", _GZIP_LEVEL, out, int(info.st_mtime)
        ) as compressed:
            while chunk := plain.read(_CHUNK_BYTES):
                compressed.write(chunk)


def _read_original_inode(fd: int) -> int:
    """Return the inode number in a gzip header's FNAME field, or 0 if there is none."""
    head = os.pread(fd, 64, 0)
    if len(head) < _HEADER_BYTES or not head[3] & _FNAME_FLAG:
        return 0
    name = head[_HEADER_BYTES:].partition(b"\0")[0]
    return int(name) if name.isdigit() else 0


def _write_all(fd: int, data: bytes) -> None:
    view = memoryview(data)
    while view:
        view = view[os.write(fd, view) :]
