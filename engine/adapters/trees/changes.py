"""Compare the writable tree of a container with the layers below it, through open directories.

No path is ever resolved: the layers come from images and may contain links to any place. Whiteouts
are character devices 0/0, opaque directories have trusted.overlay.opaque=y (overlayfs.rst).
"""

from __future__ import annotations

import os
import stat

from engine.adapters.trees.pack import DIRECTORY, Packer, list_entries, open_if_present
from engine.adapters.trees.tarwriter import SizeLimitExceeded

MODIFIED, ADDED, DELETED = 0, 1, 2
_MAX_DEPTH = 900


class ChangeScanner:
    """The changes: (path, kind), parents first, names in order.

    `kept` also contains the parents of changed paths; `opaque` the directories that hide others.
    More than `limit` entries raise `SizeLimitExceeded`; 0 is no limit.
    """

    def __init__(self, placeholders: frozenset[bytes], limit: int = 0) -> None:
        self._placeholders = placeholders
        self._limit = limit
        self._seen = 0
        self.changes: list[tuple[bytes, int]] = []
        self.kept: set[bytes] = set()
        self.opaque: set[bytes] = set()

    def scan(self, upper: int, lowers: list[int], path: bytes = b"", depth: int = 0) -> bool:
        """Compare one directory; return whether entries were added or deleted in it."""
        if depth > _MAX_DEPTH:
            raise OSError(40, "directories nest too deep", path[:200])
        grew = False
        entries = list_entries(upper)
        self._seen += len(entries)
        if self._limit and self._seen > self._limit:
            raise SizeLimitExceeded
        for item, found in entries:
            below = path + b"/" + os.fsencode(item)
            existing = _existing(lowers, item)
            if is_whiteout(found):
                if existing is not None:
                    self._note(below, DELETED)
                    grew = True
            elif stat.S_ISDIR(found.st_mode):
                grew |= self._directory(upper, lowers, item, below, existing, depth)
            elif existing is not None:
                self._note(below, MODIFIED)
            elif not self._is_placeholder(below, found):
                self._note(below, ADDED)
                grew = True
        return grew

    def _directory(
        self,
        upper: int,
        lowers: list[int],
        item: str,
        path: bytes,
        existing: os.stat_result | None,
        depth: int,
    ) -> bool:
        opened = open_if_present(item, DIRECTORY, upper)
        if opened is None:
            return False
        under: list[int] = []
        try:
            found = os.fstat(opened)
            place = len(self.changes)
            if not is_opaque(opened):
                under = _descend(lowers, item)
            elif existing is not None:
                self.opaque.add(path)
            grew = self.scan(opened, under, path, depth + 1)
            changed_below = len(self.changes) > place
            if existing is not None:
                own = _differs(found, existing) or path in self.opaque
                own |= found.st_mtime_ns != existing.st_mtime_ns and not self._shelters(path)
                if grew or own:
                    self._insert(place, path, MODIFIED)
                elif changed_below:
                    self.kept.add(path)
                return False
            if path in self._placeholders and not changed_below:
                return False
            self._insert(place, path, ADDED)
            return True
        finally:
            os.close(opened)
            for each in under:
                os.close(each)

    def _is_placeholder(self, path: bytes, found: os.stat_result) -> bool:
        return path in self._placeholders and found.st_size == 0

    def _shelters(self, path: bytes) -> bool:
        """Return whether the engine itself created mount points in a directory."""
        return any(each.rpartition(b"/")[0] == path for each in self._placeholders)

    def _note(self, path: bytes, kind: int) -> None:
        self.changes.append((path, kind))
        self.kept.add(path)

    def _insert(self, place: int, path: bytes, kind: int) -> None:
        self.changes.insert(place, (path, kind))
        self.kept.add(path)


def pack_changes(packer: Packer, upper: int, scanner: ChangeScanner, path: bytes = b"") -> None:
    """Write a layer: the surveyed changes, whiteouts and opaque marks as in the OCI image spec."""
    for item, found in list_entries(upper):
        below = path + b"/" + os.fsencode(item)
        if below not in scanner.kept:
            continue
        name = below[1:]
        if is_whiteout(found):
            packer.whiteout(path[1:] + (b"/" if path else b"") + b".wh." + os.fsencode(item), found)
        elif stat.S_ISDIR(found.st_mode):
            opened = open_if_present(item, DIRECTORY, upper)
            if opened is None:
                continue
            try:
                packer.directory(opened, name + b"/")
                if below in scanner.opaque:
                    packer.whiteout(name + b"/.wh..wh..opq", found)
                pack_changes(packer, opened, scanner, below)
            finally:
                os.close(opened)
        else:
            packer.leaf(upper, item, name, found)


def is_whiteout(found: os.stat_result) -> bool:
    """Return whether an entry of a writable tree only hides one of a lower layer."""
    return stat.S_ISCHR(found.st_mode) and found.st_rdev == 0


def is_opaque(directory: int) -> bool:
    """Return whether an open directory hides the directories below it completely."""
    try:
        return os.getxattr(directory, "trusted.overlay.opaque") == b"y"
    except OSError:
        return False


def _existing(lowers: list[int], item: str) -> os.stat_result | None:
    """Return the container's original entry: that of the topmost layer with this name."""
    for lower in lowers:
        try:
            found = os.stat(item, dir_fd=lower, follow_symlinks=False)
        except OSError:
            continue
        return None if is_whiteout(found) else found
    return None


def _descend(lowers: list[int], item: str) -> list[int]:
    """Open a directory in all visible layers, top first."""
    opened: list[int] = []
    for lower in lowers:
        try:
            found = os.stat(item, dir_fd=lower, follow_symlinks=False)
        except OSError:
            continue
        below = open_if_present(item, DIRECTORY, lower) if stat.S_ISDIR(found.st_mode) else None
        if below is None:
            break
        opened.append(below)
        if is_opaque(below):
            break
    return opened


def _differs(one: os.stat_result, other: os.stat_result) -> bool:
    return (one.st_mode, one.st_uid, one.st_gid) != (other.st_mode, other.st_uid, other.st_gid)
