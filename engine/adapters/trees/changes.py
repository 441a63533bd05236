"""Diff a container's writable layer against its lower layers, for `docker diff` and `commit`.

The scan uses directory descriptors and never resolves a path, because the layers come from images
and may contain symlinks to anywhere.
"""

from __future__ import annotations

import errno
import os
import stat

from engine.adapters.trees.pack import DIRECTORY_FLAGS, Packer, list_entries, open_if_present
from engine.adapters.trees.tarwriter import SizeLimitExceeded
from engine.adapters.whiteouts import is_opaque, is_whiteout

MODIFIED, ADDED, DELETED = 0, 1, 2
_MAX_DEPTH = 900


class ChangeScanner:
    """Collects `changes` as (path, kind) pairs, sorted by name, with parents before children.

    `included` holds the changed paths and their parent directories. `opaque` holds the directories
    that overlayfs has marked as opaque, which hide the contents of the lower layers.
    `placeholders` are the mount points that the engine created, which do not count as changes.
    Scanning more than `limit` entries raises `SizeLimitExceeded`; 0 means no limit.
    """

    def __init__(self, placeholders: frozenset[bytes], limit: int = 0) -> None:
        self._placeholders = placeholders
        self._limit = limit
        self._scanned = 0
        self.changes: list[tuple[bytes, int]] = []
        self.included: set[bytes] = set()
        self.opaque: set[bytes] = set()

    def scan(self, upper: int, lowers: list[int], path: bytes = b"", depth: int = 0) -> bool:
        """Compare one directory; return whether entries were added or deleted in it."""
        if depth > _MAX_DEPTH:
            raise OSError(errno.ELOOP, "directories nest too deep", path[:200])
        has_entry_changes = False
        entries = list_entries(upper)
        self._scanned += len(entries)
        if self._limit and self._scanned > self._limit:
            raise SizeLimitExceeded
        for filename, info in entries:
            child_path = path + b"/" + os.fsencode(filename)
            lower_info = _find_in_lowers(lowers, filename)
            if is_whiteout(info):
                if lower_info is not None:
                    self._append(child_path, DELETED)
                    has_entry_changes = True
            elif stat.S_ISDIR(info.st_mode):
                has_entry_changes |= self._scan_directory(
                    upper, lowers, filename, child_path, lower_info, depth
                )
            elif lower_info is not None:
                self._append(child_path, MODIFIED)
            elif not self._is_placeholder(child_path, info):
                self._append(child_path, ADDED)
                has_entry_changes = True
        return has_entry_changes

    def _scan_directory(
        self,
        upper: int,
        lowers: list[int],
        filename: str,
        path: bytes,
        lower_info: os.stat_result | None,
        depth: int,
    ) -> bool:
        directory_fd = open_if_present(filename, DIRECTORY_FLAGS, upper)
        if directory_fd is None:
            return False
        lower_children: list[int] = []
        try:
            info = os.fstat(directory_fd)
            index = len(self.changes)
            if not is_opaque(directory_fd):
                lower_children = _open_in_lowers(lowers, filename)
            elif lower_info is not None:
                self.opaque.add(path)
            has_entry_changes = self.scan(directory_fd, lower_children, path, depth + 1)
            has_changed_descendants = len(self.changes) > index
            if lower_info is not None:
                is_modified = _has_different_mode_or_owner(info, lower_info) or path in self.opaque
                is_modified |= (
                    info.st_mtime_ns != lower_info.st_mtime_ns
                    and not self._contains_placeholder(path)
                )
                if has_entry_changes or is_modified:
                    self._insert(index, path, MODIFIED)
                elif has_changed_descendants:
                    self.included.add(path)
                return False
            if path in self._placeholders and not has_changed_descendants:
                return False
            self._insert(index, path, ADDED)
            return True
        finally:
            os.close(directory_fd)
            for descriptor in lower_children:
                os.close(descriptor)

    def _is_placeholder(self, path: bytes, info: os.stat_result) -> bool:
        is_mtab_link = stat.S_ISLNK(info.st_mode) and info.st_size == len("/proc/mounts")
        is_unchanged = is_mtab_link if path == b"/etc/mtab" else info.st_size == 0
        return path in self._placeholders and is_unchanged

    def _contains_placeholder(self, path: bytes) -> bool:
        """Return whether the engine itself created mount points in a directory."""
        return any(placeholder.rpartition(b"/")[0] == path for placeholder in self._placeholders)

    def _append(self, path: bytes, kind: int) -> None:
        self.changes.append((path, kind))
        self.included.add(path)

    def _insert(self, index: int, path: bytes, kind: int) -> None:
        self.changes.insert(index, (path, kind))
        self.included.add(path)


def pack_changes(packer: Packer, upper: int, scanner: ChangeScanner, path: bytes = b"") -> None:
    """Write the scanned changes as an OCI image layer, with whiteouts and opaque markers."""
    for filename, info in list_entries(upper):
        child_path = path + b"/" + os.fsencode(filename)
        if child_path not in scanner.included:
            continue
        name = child_path[1:]
        if is_whiteout(info):
            packer.add_whiteout(
                path[1:] + (b"/" if path else b"") + b".wh." + os.fsencode(filename), info
            )
        elif stat.S_ISDIR(info.st_mode):
            directory_fd = open_if_present(filename, DIRECTORY_FLAGS, upper)
            if directory_fd is None:
                continue
            try:
                packer.add_directory(directory_fd, name + b"/")
                if child_path in scanner.opaque:
                    packer.add_whiteout(name + b"/.wh..wh..opq", info)
                pack_changes(packer, directory_fd, scanner, child_path)
            finally:
                os.close(directory_fd)
        else:
            packer.add_leaf(upper, filename, name, info)


def _find_in_lowers(lowers: list[int], filename: str) -> os.stat_result | None:
    """Stat an entry in the topmost lower layer that has it; None if absent or whited out."""
    for lower in lowers:
        try:
            info = os.stat(filename, dir_fd=lower, follow_symlinks=False)
        except OSError:
            continue
        return None if is_whiteout(info) else info
    return None


def _open_in_lowers(lowers: list[int], filename: str) -> list[int]:
    """Open a directory in all visible layers, top first."""
    descriptors: list[int] = []
    for lower in lowers:
        try:
            info = os.stat(filename, dir_fd=lower, follow_symlinks=False)
        except OSError:
            continue
        directory = (
            open_if_present(filename, DIRECTORY_FLAGS, lower)
            if stat.S_ISDIR(info.st_mode)
            else None
        )
        if directory is None:
            break
        descriptors.append(directory)
        if is_opaque(directory):
            break
    return descriptors


def _has_different_mode_or_owner(first: os.stat_result, second: os.stat_result) -> bool:
    mode_and_owner = first.st_mode, first.st_uid, first.st_gid
    return mode_and_owner != (second.st_mode, second.st_uid, second.st_gid)
