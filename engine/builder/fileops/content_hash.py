"""Digest files of a tree by what counts for a build: names, kinds, permission bits, links, content.

A directory's digest is made of those of its entries, so that what is known of an unchanged one
stands in for all of them. Times never count; owners only where they are asked for.
"""

from __future__ import annotations

import errno
import marshal
import os
import stat
from hashlib import sha256

from engine.builder.fileops.hash_cache import Directory, KnownFiles
from engine.builder.fileops.select_sources import DIRECTORY, MAX_DEPTH, READ, Pick, Rules, open_pick
from engine.builder.fileops.xattrs import attributes

TYPE_CHECKING = False  # the module typing costs a process milliseconds
if TYPE_CHECKING:
    from collections.abc import Mapping

_PIECE = 8 << 20
_READ_BYTES = 256 << 10  # what one thread holds in memory

# What a file is known by (mode, size, time of its content in ns, inode), and its digest.
Entry = tuple[int, int, int, int, bytes]


class HashBudgetExceeded(Exception):
    """There is more to read than was allowed."""


class Digester:
    """Digests picks of one tree, whose root is open.

    `known` are its files if they are never changed in place. `budget` is how many entries may be
    read that are not known, -1 for any number: `HashBudgetExceeded` beyond it.
    """

    def __init__(
        self,
        root: int,
        known: KnownFiles | None = None,
        *,
        with_owners: bool = False,
        budget: int = -1,
    ) -> None:
        self._root = root
        self._top = os.readlink(f"/proc/self/fd/{root}")
        self._known = known
        self._with_owners = with_owners
        self._budget = budget

    def digest(self, picks: list[Pick]) -> str:
        """Return one digest of all picks. Errors: MissingPath, TooMuch, OSError."""
        found: dict[str, tuple[int, bytes]] = {}
        for number, pick in enumerate(picks):
            opened = open_pick(self._root, pick.path, os.O_PATH)
            try:
                status = os.fstat(opened)
                # Links of the tree may have led elsewhere in it.
                path = os.readlink(f"/proc/self/fd/{opened}").removeprefix(self._top).rstrip("/")
            finally:
                os.close(opened)
            if stat.S_ISDIR(status.st_mode):
                # What a directory is called and how it is protected does not matter: it stays.
                found[f"{number}"] = stat.S_IFDIR, self._content(path, status, pick.rules)
            else:
                found[f"{number}/{pick.name}"] = status.st_mode, self._file(path, status)
        return f"sha256:{_joined(found).hex()}"

    def _content(self, path: str, found: os.stat_result, rules: Rules) -> bytes:
        """Return the digest of what is in a directory, as far as it is taken."""
        if rules.takes_all:
            return self._whole(path, found, 0)[0]
        return self._taken(path, "", found, rules, 0)[0]

    def _file(self, path: str, found: os.stat_result) -> bytes:
        above, _, name = path.rpartition("/")
        parent = os.open(f".{above}", DIRECTORY, dir_fd=self._root)
        try:
            return self._entry(parent, name, found)
        finally:
            os.close(parent)

    def _whole(self, path: str, found: os.stat_result, depth: int) -> tuple[bytes, bytes]:
        """Return the digests of a directory's content and of its own attributes."""
        directory = self._read(path, found, depth)
        if not directory.below:
            return directory.files, directory.own
        entries = {"": (0, directory.files)}
        for name in directory.below:
            inner = f"{path}/{name}"
            status = os.stat(f".{inner}", dir_fd=self._root, follow_symlinks=False)
            content, own = self._whole(inner, status, depth + 1)
            entries[name] = status.st_mode, content + own
        return _joined(entries), directory.own

    def _taken(
        self, path: str, place: str, found: os.stat_result, rules: Rules, depth: int
    ) -> tuple[bytes, bytes]:
        """Do the same with what rules take; b"" says that they take nothing.

        `place` is the path that the rules know the directory by.
        """
        directory = self._read(path, found, depth)
        entries = {
            name: (entry[0], entry[-1])
            for name, entry in marshal.loads(directory.entries).items()  # noqa: S302 made here
            if rules.takes(place + name)
        }
        for name in directory.below:
            inner, inner_place = f"{path}/{name}", place + name
            is_taken = rules.takes(inner_place)
            if not is_taken and not rules.may_take_below(inner_place):
                continue
            status = os.stat(f".{inner}", dir_fd=self._root, follow_symlinks=False)
            content, own = self._taken(inner, f"{inner_place}/", status, rules, depth + 1)
            if is_taken or content:
                entries[name] = status.st_mode, content + own
        return _joined(entries) if entries else b"", directory.own

    def _read(self, path: str, found: os.stat_result, depth: int) -> Directory:
        """Return what is in a directory, from memory if it is as it was."""
        if depth > MAX_DEPTH:
            raise OSError(errno.ELOOP, "directories nest too deep", path[:200])
        before = self._known.get(path) if self._known else None
        if before and before.changed_ns == found.st_ctime_ns and before.inode == found.st_ino:
            return before
        self._spend(1)
        opened = os.open(f".{path}", DIRECTORY, dir_fd=self._root)
        try:
            old = marshal.loads(before.entries) if before else {}  # noqa: S302 made here
            entries, below = self._list(opened, old)
            own = self._with_attributes(b"", opened, found)
        finally:
            os.close(opened)
        files = _joined({name: (each[0], each[-1]) for name, each in entries.items()})
        directory = Directory(
            found.st_ctime_ns, found.st_ino, own, files, below, marshal.dumps(entries)
        )
        if self._known:
            self._known.learn(path, directory)
        return directory

    def _list(
        self, directory: int, before: Mapping[str, Entry]
    ) -> tuple[dict[str, Entry], tuple[str, ...]]:
        """Return the entries by name, and the names of the directories, both in order."""
        below = []
        files = {}
        with os.scandir(directory) as items:
            for item in items:
                if item.is_dir(follow_symlinks=False):
                    below.append(item.name)
                    continue
                found = item.stat(follow_symlinks=False)
                mode = found.st_mode
                by = (mode, found.st_size, found.st_mtime_ns, found.st_ino)
                old = before.get(item.name)
                if old is not None and old[:4] == by:
                    files[item.name] = old
                elif not stat.S_ISSOCK(mode):
                    files[item.name] = (*by, self._entry(directory, item.name, found))
        return dict(sorted(files.items())), tuple(sorted(below))

    def _entry(self, parent: int, name: str, found: os.stat_result) -> bytes:
        """Return the digest of something that is no directory."""
        size = found.st_size
        self._spend(1 + size // _PIECE)
        if stat.S_ISREG(found.st_mode):
            opened = os.open(name, READ, dir_fd=parent)
            try:
                digest = _range(opened, 0, size) if size < _PIECE else _large(opened, size)
                return self._with_attributes(digest, opened, found)
            finally:
                os.close(opened)
        if stat.S_ISLNK(found.st_mode):
            text = os.fsencode(os.readlink(name, dir_fd=parent))
        else:
            text = b"%d" % found.st_rdev
        return sha256(text + self._owner(found)).digest()

    def _with_attributes(self, digest: bytes, opened: int, found: os.stat_result) -> bytes:
        """Return a digest of a digest, an open entry's attributes and its owner."""
        if (kept := attributes(opened)) or self._with_owners:
            text = b"".join(
                b"%s\0%d\0%s" % (os.fsencode(key), len(value), value) for key, value in kept.items()
            )
            return sha256(digest + text + self._owner(found)).digest()
        return digest

    def _owner(self, found: os.stat_result) -> bytes:
        return b"%d:%d" % (found.st_uid, found.st_gid) if self._with_owners else b""

    def _spend(self, count: int) -> None:
        if self._budget >= 0:
            self._budget -= count
            if self._budget < 0:
                raise HashBudgetExceeded


def _joined(entries: Mapping[str, tuple[int, bytes]]) -> bytes:
    """Return one digest of entries: name -> (mode, digest)."""
    names = "".join([f"{name}\0{mode:o} {len(each)}\0" for name, (mode, each) in entries.items()])
    digests = b"".join([each for _, each in entries.values()])
    return sha256(os.fsencode(names) + b"\0" + digests).digest()


def _large(opened: int, size: int) -> bytes:
    """Return the digest of the digests of a file's pieces, which threads make side by side."""
    from concurrent.futures import ThreadPoolExecutor  # noqa: PLC0415 costs milliseconds

    with ThreadPoolExecutor(os.cpu_count()) as threads:
        pieces = threads.map(
            lambda at: _range(opened, at, min(at + _PIECE, size)), range(0, size, _PIECE)
        )
        return sha256(b"".join(pieces)).digest()


def _range(opened: int, start: int, end: int) -> bytes:
    """Return the digest of a part of an open file."""
    found = sha256()
    for at in range(start, end, _READ_BYTES):
        found.update(os.pread(opened, min(_READ_BYTES, end - at), at))
    return found.digest()
