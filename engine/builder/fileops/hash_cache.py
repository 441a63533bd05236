"""On-disk cache of content hashes, so that unchanged directories are not read again.

Each directory tree, such as a build context, has one cache file. The first line is the tree's path,
followed by a CRC-32 and a marshalled mapping of paths to `DirectoryRecord`.
A file that is corrupt or has a different format version is ignored.
"""

from __future__ import annotations

import hashlib
import marshal
import os
import time
import zlib

from skep.process.atomic_files import replace_file_unsynced

TYPE_CHECKING = False  # importing typing and pathlib would slow down the worker process
if TYPE_CHECKING:
    from pathlib import Path

VERSION = 1
# Two changes within one tick of the kernel's clock have the same ctime.
_TICK_NS = 20_000_000

_RecordTuple = tuple[int, int, bytes, bytes, tuple[str, ...], bytes]


class DirectoryRecord:
    """The hashes of one directory, valid while its ctime and inode are unchanged.

    `attributes_hash` covers its extended attributes, and `files_hash` all entries except
    subdirectories. `subdirs` lists the subdirectory names; `entries` holds the marshalled
    records of all other entries.
    """

    __slots__ = ("attributes_hash", "ctime_ns", "entries", "files_hash", "inode", "subdirs")

    def __init__(
        self,
        ctime_ns: int,
        inode: int,
        attributes_hash: bytes,
        files_hash: bytes,
        subdirs: tuple[str, ...],
        entries: bytes,
    ) -> None:
        self.ctime_ns = ctime_ns
        self.inode = inode
        self.attributes_hash = attributes_hash
        self.files_hash = files_hash
        self.subdirs = subdirs
        self.entries = entries

    def to_tuple(self) -> _RecordTuple:
        """Return the fields in their stored order."""
        return (
            self.ctime_ns,
            self.inode,
            self.attributes_hash,
            self.files_hash,
            self.subdirs,
            self.entries,
        )


def get_cache_file(cache_dir: Path, root: Path) -> Path:
    """Return the cache file of a tree."""
    return cache_dir / hashlib.sha256(os.fsencode(root)).hexdigest()[:32]


def remove_temporary_files(cache_dir: Path) -> None:
    """Delete temporary files left by killed builds. Call this only while no build is running."""
    for file in cache_dir.glob("*.*"):
        file.unlink()


def remove_stale_files(cache_dir: Path) -> None:
    """Delete the cache files of removed trees. This is safe while other builds are running."""
    for file in cache_dir.iterdir():
        try:
            with file.open("rb") as stream:
                root = os.fsdecode(stream.readline().rstrip(b"\n"))
        except FileNotFoundError:
            continue
        if not file.suffix and not os.path.isdir(root):
            file.unlink(missing_ok=True)


class HashCache:
    """The directory records of one tree, by path.

    The tree must not change between the first `get` and the end of `save`.
    """

    def __init__(self, root: str, file: str) -> None:
        self._root = os.fsencode(root)
        self._file = file
        self._directories = _load(file)
        self._dirty: list[str] = []

    def get(self, path: str) -> DirectoryRecord | None:
        """Return the record of a directory."""
        record = self._directories.get(path)
        return None if record is None else DirectoryRecord(*record)

    def put(self, path: str, directory: DirectoryRecord) -> None:
        """Store a new record, and drop the records of removed subdirectories."""
        previous = self._directories.get(path)
        if previous is not None:
            for name in set(DirectoryRecord(*previous).subdirs).difference(directory.subdirs):
                self._remove_subtree(f"{path}/{name}")
        self._directories[path] = directory.to_tuple()
        self._dirty.append(path)

    def save(self) -> None:
        """Write the cache file if any record has changed. Errors: OSError."""
        if not self._dirty:
            return
        cutoff_ns = time.time_ns() - _TICK_NS
        for path in self._dirty:
            record = self._directories.get(path)
            if record is not None and DirectoryRecord(*record).ctime_ns > cutoff_ns:
                # Another change could still get the same ctime. Zero it to force a rehash.
                self._directories[path] = (0, *record[1:])
        self._dirty = []
        content = marshal.dumps((VERSION, self._directories))
        header = self._root + b"\n" + zlib.crc32(content).to_bytes(4, "big")
        temporary = f"{self._file}.{os.getpid()}-{id(self)}"
        replace_file_unsynced(self._file, header + content, temporary=temporary)

    def _remove_subtree(self, path: str) -> None:
        pending = [path]
        while pending:
            removed = pending.pop()
            record = self._directories.pop(removed, None)
            if record is not None:
                pending += [f"{removed}/{name}" for name in DirectoryRecord(*record).subdirs]


def _load(file: str) -> dict[str, _RecordTuple]:
    try:
        with open(file, "rb") as stream:
            stream.readline()
            checksum, content = stream.read(4), stream.read()
    except FileNotFoundError:
        return {}
    if zlib.crc32(content).to_bytes(4, "big") != checksum:
        return {}
    try:
        version, directories = marshal.loads(content)  # noqa: S302 only `save` writes it
    except (ValueError, EOFError, TypeError):
        return {}
    return directories if version == VERSION else {}
