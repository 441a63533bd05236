"""Hash file names, types, permissions, links and contents for use in build cache keys.

A directory's hash is computed from the hashes of its entries, so cached hashes can be reused for
unchanged directories. Timestamps are never hashed; owners are hashed only on request.
"""

from __future__ import annotations

import errno
import marshal
import os
import stat
from hashlib import sha256

from engine.builder.fileops.hash_cache import DirectoryRecord, HashCache
from engine.builder.fileops.select_sources import (
    DIRECTORY_FLAGS,
    MAX_DEPTH,
    READ_FLAGS,
    PathFilter,
    SourceMatch,
    open_source,
)
from engine.builder.fileops.xattrs import read_xattrs

TYPE_CHECKING = False  # importing typing would slow down the worker process
if TYPE_CHECKING:
    from collections.abc import Mapping

_CHUNK_BYTES = 8 << 20  # larger files are hashed in parallel, in chunks of this size
_READ_BYTES = 256 << 10  # the buffer size of each thread

# (mode, size, mtime in ns, inode, digest). The digest is reused while the first four are unchanged.
FileRecord = tuple[int, int, int, int, bytes]


class HashBudgetExceeded(Exception):
    """Hashing would read more uncached entries than the budget allows."""


class ContentHasher:
    """Hashes the matched source paths of a file tree. `root` is a directory file descriptor.

    Pass a `cache` only if the tree's files never change in place. `budget` is the number of
    uncached entries that may be read before `HashBudgetExceeded` is raised, -1 for no limit.
    """

    def __init__(
        self,
        root: int,
        cache: HashCache | None = None,
        *,
        with_owners: bool = False,
        budget: int = -1,
    ) -> None:
        self._root = root
        self._root_path = os.readlink(f"/proc/self/fd/{root}")
        self._cache = cache
        self._with_owners = with_owners
        self._budget = budget

    def digest(self, matches: list[SourceMatch]) -> str:
        """Return one digest of all matches. Errors: MissingPath, HashBudgetExceeded, OSError."""
        entries: dict[str, tuple[int, bytes]] = {}
        for number, match in enumerate(matches):
            fd = open_source(self._root, match.path, os.O_PATH)
            try:
                stats = os.fstat(fd)
                # Symlinks may have resolved to another path in the tree.
                path = os.readlink(f"/proc/self/fd/{fd}").removeprefix(self._root_path).rstrip("/")
            finally:
                os.close(fd)
            if stat.S_ISDIR(stats.st_mode):
                # Only a directory's contents are copied, so its name and mode are not hashed.
                entries[str(number)] = stat.S_IFDIR, self._hash_directory(path, stats, match.filter)
            else:
                entries[f"{number}/{match.name}"] = stats.st_mode, self._hash_file(path, stats)
        return f"sha256:{_combine_hashes(entries).hex()}"

    def _hash_directory(self, path: str, stats: os.stat_result, path_filter: PathFilter) -> bytes:
        """Hash a directory's contents, skipping the entries that the filter excludes."""
        if path_filter.includes_all:
            return self._hash_subtree(path, stats, 0)[0]
        return self._hash_filtered(path, "", stats, path_filter, 0)[0]

    def _hash_file(self, path: str, stats: os.stat_result) -> bytes:
        parent_path, _, name = path.rpartition("/")
        parent = os.open(f".{parent_path}", DIRECTORY_FLAGS, dir_fd=self._root)
        try:
            return self._hash_entry(parent, name, stats)
        finally:
            os.close(parent)

    def _hash_subtree(self, path: str, stats: os.stat_result, depth: int) -> tuple[bytes, bytes]:
        """Return the digests of a directory's content and of its own attributes."""
        directory = self._read_directory(path, stats, depth)
        if not directory.subdirs:
            return directory.files_hash, directory.attributes_hash
        entries = {"": (0, directory.files_hash)}
        for name in directory.subdirs:
            child_path = f"{path}/{name}"
            child_stats = os.stat(f".{child_path}", dir_fd=self._root, follow_symlinks=False)
            content_hash, attributes_hash = self._hash_subtree(child_path, child_stats, depth + 1)
            entries[name] = child_stats.st_mode, content_hash + attributes_hash
        return _combine_hashes(entries), directory.attributes_hash

    def _hash_filtered(
        self,
        path: str,
        relative_path: str,
        stats: os.stat_result,
        path_filter: PathFilter,
        depth: int,
    ) -> tuple[bytes, bytes]:
        """Hash a subtree like `_hash_subtree`, but skip the entries that the filter excludes.

        The content digest is b"" if no entry is included. `relative_path` is the directory's path
        as the filter sees it.
        """
        directory = self._read_directory(path, stats, depth)
        entries = {
            name: (entry[0], entry[-1])
            for name, entry in marshal.loads(directory.entries).items()  # noqa: S302 our own data
            if path_filter.includes(relative_path + name)
        }
        for name in directory.subdirs:
            child_path, child_relative_path = f"{path}/{name}", relative_path + name
            is_included = path_filter.includes(child_relative_path)
            if not is_included and not path_filter.may_include_children(child_relative_path):
                continue
            child_stats = os.stat(f".{child_path}", dir_fd=self._root, follow_symlinks=False)
            content_hash, attributes_hash = self._hash_filtered(
                child_path, f"{child_relative_path}/", child_stats, path_filter, depth + 1
            )
            if is_included or content_hash:
                entries[name] = child_stats.st_mode, content_hash + attributes_hash
        return _combine_hashes(entries) if entries else b"", directory.attributes_hash

    def _read_directory(self, path: str, stats: os.stat_result, depth: int) -> DirectoryRecord:
        """Return the record of a directory, from the cache if it is unchanged."""
        if depth > MAX_DEPTH:
            raise OSError(errno.ELOOP, "directories are nested too deeply", path[:200])
        cached = self._cache.get(path) if self._cache else None
        if cached and cached.ctime_ns == stats.st_ctime_ns and cached.inode == stats.st_ino:
            return cached
        self._charge_budget(1)
        fd = os.open(f".{path}", DIRECTORY_FLAGS, dir_fd=self._root)
        try:
            cached_entries = marshal.loads(cached.entries) if cached else {}  # noqa: S302 our own data
            entries, subdirs = self._scan(fd, cached_entries)
            attributes_hash = self._mix_in_attributes(b"", fd, stats)
        finally:
            os.close(fd)
        files_hash = _combine_hashes(
            {name: (entry[0], entry[-1]) for name, entry in entries.items()}
        )
        directory = DirectoryRecord(
            stats.st_ctime_ns,
            stats.st_ino,
            attributes_hash,
            files_hash,
            subdirs,
            marshal.dumps(entries),
        )
        if self._cache:
            self._cache.put(path, directory)
        return directory

    def _scan(
        self, directory: int, cached_entries: Mapping[str, FileRecord]
    ) -> tuple[dict[str, FileRecord], tuple[str, ...]]:
        """Return a directory's file records and subdirectory names, both sorted by name."""
        subdirs = []
        files = {}
        with os.scandir(directory) as items:
            for item in items:
                if item.is_dir(follow_symlinks=False):
                    subdirs.append(item.name)
                    continue
                stats = item.stat(follow_symlinks=False)
                mode = stats.st_mode
                identity = (mode, stats.st_size, stats.st_mtime_ns, stats.st_ino)
                cached = cached_entries.get(item.name)
                if cached is not None and cached[:4] == identity:
                    files[item.name] = cached
                elif not stat.S_ISSOCK(mode):
                    files[item.name] = (*identity, self._hash_entry(directory, item.name, stats))
        return dict(sorted(files.items())), tuple(sorted(subdirs))

    def _hash_entry(self, parent: int, name: str, stats: os.stat_result) -> bytes:
        """Hash an entry that is not a directory."""
        size = stats.st_size
        self._charge_budget(1 + size // _CHUNK_BYTES)
        if stat.S_ISREG(stats.st_mode):
            fd = os.open(name, READ_FLAGS, dir_fd=parent)
            try:
                digest = (
                    _hash_range(fd, 0, size) if size < _CHUNK_BYTES else _hash_large_file(fd, size)
                )
                return self._mix_in_attributes(digest, fd, stats)
            finally:
                os.close(fd)
        if stat.S_ISLNK(stats.st_mode):
            content = os.fsencode(os.readlink(name, dir_fd=parent))
        else:
            content = b"%d" % stats.st_rdev
        return sha256(content + self._encode_owner(stats)).digest()

    def _mix_in_attributes(self, digest: bytes, fd: int, stats: os.stat_result) -> bytes:
        """Mix an open entry's extended attributes and owner into a digest."""
        if (xattrs := read_xattrs(fd)) or self._with_owners:
            encoded = b"".join(
                b"%s\0%d\0%s" % (os.fsencode(key), len(value), value)
                for key, value in xattrs.items()
            )
            return sha256(digest + encoded + self._encode_owner(stats)).digest()
        return digest

    def _encode_owner(self, stats: os.stat_result) -> bytes:
        return b"%d:%d" % (stats.st_uid, stats.st_gid) if self._with_owners else b""

    def _charge_budget(self, count: int) -> None:
        if self._budget >= 0:
            self._budget -= count
            if self._budget < 0:
                raise HashBudgetExceeded


def _combine_hashes(entries: Mapping[str, tuple[int, bytes]]) -> bytes:
    """Return the digest of a mapping from entry names to (mode, digest)."""
    names = "".join(
        [f"{name}\0{mode:o} {len(digest)}\0" for name, (mode, digest) in entries.items()]
    )
    digests = b"".join([digest for _, digest in entries.values()])
    return sha256(os.fsencode(names) + b"\0" + digests).digest()


def _hash_large_file(fd: int, size: int) -> bytes:
    """Hash a file's chunks in parallel threads, and return the digest of their digests."""
    from concurrent.futures import ThreadPoolExecutor  # noqa: PLC0415 slow to import

    with ThreadPoolExecutor(os.cpu_count()) as threads:
        chunk_hashes = threads.map(
            lambda offset: _hash_range(fd, offset, min(offset + _CHUNK_BYTES, size)),
            range(0, size, _CHUNK_BYTES),
        )
        return sha256(b"".join(chunk_hashes)).digest()


def _hash_range(fd: int, start: int, end: int) -> bytes:
    """Return the digest of a part of an open file."""
    hasher = sha256()
    for offset in range(start, end, _READ_BYTES):
        hasher.update(os.pread(fd, min(_READ_BYTES, end - offset), offset))
    return hasher.digest()
