"""What is known of a folder's files, kept on disk so that an unchanged directory is not read again.

One file for each folder: the folder's path and a line break, a checksum, then a marshalled mapping
of paths to `Directory`. It is only a memory: a damaged one, or another version's, is forgotten.
"""

from __future__ import annotations

import hashlib
import marshal
import os
import time
import zlib

from process.atomic_files import replace_file_unsynced

TYPE_CHECKING = False  # the modules typing and pathlib cost a process milliseconds
if TYPE_CHECKING:
    from pathlib import Path

VERSION = 1
# Two changes within one tick of the kernel's clock leave the same time of change.
_TICK_NS = 20_000_000

_Packed = tuple[int, int, bytes, bytes, tuple[str, ...], bytes]


class Directory:
    """A directory as it was read; its time of change and inode tell whether that still holds.

    `own` is a digest of its attributes, `files` that of all entries but directories, `below` the
    directories' names, `entries` the others, marshalled.
    """

    __slots__ = ("below", "changed_ns", "entries", "files", "inode", "own")

    def __init__(
        self,
        changed_ns: int,
        inode: int,
        own: bytes,
        files: bytes,
        below: tuple[str, ...],
        entries: bytes,
    ) -> None:
        self.changed_ns = changed_ns
        self.inode = inode
        self.own = own
        self.files = files
        self.below = below
        self.entries = entries

    def packed(self) -> _Packed:
        """Return the values in order."""
        return self.changed_ns, self.inode, self.own, self.files, self.below, self.entries


def memory_of(memory: Path, folder: Path) -> Path:
    """Return the file that has what is known of a folder."""
    return memory / hashlib.sha256(os.fsencode(folder)).hexdigest()[:32]


def forget_half_written(memory: Path) -> None:
    """Delete the temporary files of killed builds; only while no build runs."""
    for file in memory.glob("*.*"):
        file.unlink()


def forget_gone(memory: Path) -> None:
    """Delete the files of removed folders. Other builds may write and delete meanwhile."""
    for file in memory.iterdir():
        try:
            with file.open("rb") as opened:
                folder = os.fsdecode(opened.readline().rstrip(b"\n"))
        except FileNotFoundError:
            continue
        if not file.suffix and not os.path.isdir(folder):
            file.unlink(missing_ok=True)


class KnownFiles:
    """The directories of one folder by their paths, as `digest.py` learns them.

    Nobody changes the folder between the first `get` and the end of `save`.
    """

    def __init__(self, folder: str, file: str) -> None:
        self._folder = os.fsencode(folder)
        self._file = file
        self._directories = _load(file)
        self._learnt: list[str] = []

    def get(self, path: str) -> Directory | None:
        """Return what is known of a directory."""
        found = self._directories.get(path)
        return None if found is None else Directory(*found)

    def learn(self, path: str, directory: Directory) -> None:
        """Keep a directory that was read just now, and forget what it no longer has."""
        before = self._directories.get(path)
        if before is not None:
            for name in set(before[4]).difference(directory.below):
                self._forget(f"{path}/{name}")
        self._directories[path] = directory.packed()
        self._learnt.append(path)

    def save(self) -> None:
        """Write what was learnt, if anything was. Errors: OSError."""
        if not self._learnt:
            return
        limit_ns = time.time_ns() - _TICK_NS
        for path in self._learnt:
            found = self._directories.get(path)
            if found is not None and found[0] > limit_ns:
                self._directories[path] = (0, *found[1:])  # to be read again next time
        self._learnt = []
        content = marshal.dumps((VERSION, self._directories))
        header = self._folder + b"\n" + zlib.crc32(content).to_bytes(4, "big")
        temporary = f"{self._file}.{os.getpid()}-{id(self)}"
        replace_file_unsynced(self._file, header + content, temporary=temporary)

    def _forget(self, path: str) -> None:
        pending = [path]
        while pending:
            gone = pending.pop()
            known = self._directories.pop(gone, None)
            if known is not None:
                pending += [f"{gone}/{name}" for name in known[4]]


def _load(file: str) -> dict[str, _Packed]:
    try:
        with open(file, "rb") as opened:
            opened.readline()
            checksum, content = opened.read(4), opened.read()
    except FileNotFoundError:
        return {}
    if zlib.crc32(content).to_bytes(4, "big") != checksum:
        return {}
    try:
        version, directories = marshal.loads(content)  # noqa: S302 written by `save` alone
    except (ValueError, EOFError, TypeError):
        return {}
    return directories if version == VERSION else {}
