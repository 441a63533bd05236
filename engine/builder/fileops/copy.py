"""Copy matched files into a new layer, with the semantics of COPY.

Files are hard-linked where possible, which is five times faster than copying and uses no space. The
worker process imports this module, so its imports must stay fast.
"""

from __future__ import annotations

import errno
import os
import stat

from engine.adapters.openat2 import open_no_symlinks
from engine.adapters.tree_copy import copy_content
from engine.builder.fileops.copy_attributes import CopyAttributes, get_times
from engine.builder.fileops.layer_directory import CopyConflict, LayerDirectory, ResolvedPath
from engine.builder.fileops.select_sources import (
    DIRECTORY_FLAGS,
    MAX_DEPTH,
    READ_FLAGS,
    PathFilter,
    SourceMatch,
    open_source,
)

TYPE_CHECKING = False  # importing typing would slow down the worker process
if TYPE_CHECKING:
    from collections.abc import Callable, Sequence


_CREATE_FLAGS = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
_NOT_FOUND_ERRNOS = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP})
_CANNOT_LINK_ERRNOS = frozenset({errno.EXDEV, errno.EMLINK, errno.EPERM, errno.ENOTSUP})


class SourceDirectory:
    """A directory to copy from.

    `view` is its descriptor in the merged overlay mount. `layers` are its descriptors in the
    individual layers, from which files can be hard-linked.
    """

    __slots__ = ("layers", "view")

    def __init__(self, view: int, layers: Sequence[int]) -> None:
        self.view = view
        self.layers = layers

    @classmethod
    def open_path(cls, tree: SourceDirectory, path: str) -> SourceDirectory:
        """Open the directory at a symlink-free path. The caller must close it."""
        return cls(*_open_in_layers(tree, lambda fd: open_no_symlinks(fd, path, DIRECTORY_FLAGS)))

    def enter(self, name: str) -> SourceDirectory:
        """Open a subdirectory. The caller must close it."""
        return SourceDirectory(
            *_open_in_layers(self, lambda fd: os.open(name, DIRECTORY_FLAGS, dir_fd=fd))
        )

    def open(self, name: str) -> int:
        """Open a file, preferably in its layer, because overlay mounts do not support reflinks."""
        for layer in self.layers:
            try:
                return os.open(name, READ_FLAGS, dir_fd=layer)
            except FileNotFoundError:
                continue
        return os.open(name, READ_FLAGS, dir_fd=self.view)

    def close(self) -> None:
        """Close the directory."""
        for fd in (self.view, *self.layers):
            os.close(fd)


class Copier:
    """Copies matched files and directories into the layer whose root directory is `root`."""

    def __init__(self, root: LayerDirectory, copy_attributes: CopyAttributes) -> None:
        self._root = root
        self._attributes = copy_attributes
        self._copy_path_by_inode: dict[tuple[int, int], str] = {}

    def copy(self, tree: SourceDirectory, match: SourceMatch, destination: str) -> None:
        """Copy a file, or a directory's contents. Errors: MissingPath, CopyConflict, OSError."""
        fd = open_source(tree.view, match.path, os.O_PATH)
        try:
            stats = os.fstat(fd)
            real_path = os.readlink(f"/proc/self/fd/{fd}")
        finally:
            os.close(fd)
        # Symlinks may have resolved to another path in the tree.
        path = "." + real_path.removeprefix(os.readlink(f"/proc/self/fd/{tree.view}").rstrip("/"))
        resolved = ResolvedPath(self._root, destination)
        try:
            if stat.S_ISDIR(stats.st_mode):
                self._copy_contents(
                    SourceDirectory.open_path(tree, path), resolved, match.filter, stats
                )
            else:
                parent, _, name = path.rpartition("/")
                self._copy_file(
                    SourceDirectory.open_path(tree, parent),
                    name,
                    resolved,
                    match.name,
                    destination,
                    stats,
                )
        finally:
            resolved.close()

    def make_directory(self, path: str, template: os.stat_result | None) -> str:
        """Create a directory if it is missing, and return its symlink-free path.

        New directories get the times of `template`, or the current time if it is None.
        """
        resolved = ResolvedPath(self._root, path)
        try:
            return self._create_missing_directories(
                resolved, resolved.missing_parts, template and get_times(template)
            ).path
        finally:
            resolved.close()

    def _create_missing_directories(
        self, resolved: ResolvedPath, names: list[str], times: tuple[int, int] | None
    ) -> LayerDirectory:
        copy_attributes = self._attributes
        return resolved.make_directories(
            names,
            copy_attributes.new_directory_owner,
            times,
            inherits_group=copy_attributes.inherits_group,
        )

    def _copy_contents(
        self,
        source: SourceDirectory,
        resolved: ResolvedPath,
        path_filter: PathFilter,
        stats: os.stat_result,
    ) -> None:
        try:
            target = self._create_missing_directories(
                resolved, resolved.missing_parts, get_times(stats)
            )
            target.times = get_times(stats)  # even if it already existed, as in BuildKit
            self._copy_entries(source, target, path_filter, "", 0)
        finally:
            source.close()

    def _copy_file(
        self,
        source: SourceDirectory,
        name: str,
        resolved: ResolvedPath,
        new_name: str,
        destination: str,
        stats: os.stat_result,
    ) -> None:
        try:
            missing = resolved.missing_parts
            if missing and not destination.endswith("/"):
                missing, new_name = missing[:-1], missing[-1]
            target = self._create_missing_directories(resolved, missing, get_times(stats))
            self._copy_non_directory(source, name, stats, target, new_name)
        finally:
            source.close()

    def _copy_entries(
        self,
        source: SourceDirectory,
        target: LayerDirectory,
        path_filter: PathFilter,
        path: str,
        depth: int,
    ) -> None:
        """Copy a directory's entries that pass the filter. `path` is relative to the copy root."""
        if depth > MAX_DEPTH:
            raise OSError(errno.ELOOP, "directories are nested too deeply", path[:200])
        subdirs = []
        with os.scandir(source.view) as entries:
            for entry in entries:
                if entry.is_dir(follow_symlinks=False):
                    subdirs.append(entry.name)
                elif path_filter.includes_all or path_filter.includes(path + entry.name):
                    is_plain = entry.is_file(follow_symlinks=False) or entry.is_symlink()
                    self._copy_entry(
                        source, entry, target, may_link=is_plain and self._attributes.preserves_all
                    )
        for name in subdirs:
            is_included = path_filter.includes_all or path_filter.includes(path + name)
            if is_included or path_filter.may_include_children(path + name):
                self._copy_directory(
                    source, name, target, path_filter, path, depth, is_included=is_included
                )

    def _copy_entry(
        self,
        source: SourceDirectory,
        entry: os.DirEntry[str],
        target: LayerDirectory,
        *,
        may_link: bool,
    ) -> None:
        """Copy a non-directory entry. With `may_link`, try a hard link first to avoid a stat."""
        if may_link and source.layers:
            self._remove_existing(target, entry.name)
            if _hard_link(source, entry.name, target.ensure_upper(), entry.name):
                return
        self._copy_non_directory(
            source, entry.name, entry.stat(follow_symlinks=False), target, entry.name
        )

    def _copy_directory(
        self,
        source: SourceDirectory,
        name: str,
        target: LayerDirectory,
        path_filter: PathFilter,
        path: str,
        depth: int,
        *,
        is_included: bool,
    ) -> None:
        existing = target.stat_entry(name)
        if existing is not None and not stat.S_ISDIR(existing.st_mode):
            if not is_included:
                return
            raise CopyConflict(f"cannot copy to non-directory: {target.path.rstrip('/')}/{name}")
        child_source = source.enter(name)
        child_target = target.enter(name) if existing else target.new_child(name)
        try:
            if is_included:
                child_target.ensure_upper()
            self._copy_entries(child_source, child_target, path_filter, f"{path}{name}/", depth + 1)
            if child_target.upper >= 0:
                stats = os.fstat(child_source.view)
                self._attributes.apply(child_source.view, child_target.upper, stats)
                child_target.times = get_times(stats)
        finally:
            child_target.close()
            child_source.close()

    def _copy_non_directory(
        self,
        source: SourceDirectory,
        name: str,
        stats: os.stat_result,
        target: LayerDirectory,
        new_name: str,
    ) -> None:
        """Copy a file, symlink or device. Sockets are skipped, as tar does."""
        kind = stat.S_IFMT(stats.st_mode)
        if kind == stat.S_IFSOCK:
            return
        if kind == stat.S_IFCHR and stats.st_rdev == 0:
            raise CopyConflict(
                f"{name}: cannot copy character device 0:0, which overlayfs treats as a whiteout"
            )
        self._remove_existing(target, new_name)
        directory = target.ensure_upper()
        if (
            source.layers
            and self._attributes.is_preserved(stats)
            and _hard_link(source, name, directory, new_name)
        ):
            return
        if stats.st_nlink > 1 and self._link_to_earlier_copy(stats, target, new_name):
            return
        if kind == stat.S_IFREG:
            self._copy_regular_file(source, name, directory, new_name)
        else:
            self._copy_special_file(source.view, name, stats, directory, new_name)

    def _remove_existing(self, target: LayerDirectory, name: str) -> None:
        existing = target.stat_entry(name)
        if existing is not None and stat.S_ISDIR(existing.st_mode):
            path = f"{target.path.rstrip('/')}/{name}"
            raise CopyConflict(f"cannot replace to directory {path} with file")
        target.unlink(name)

    def _link_to_earlier_copy(
        self, stats: os.stat_result, target: LayerDirectory, name: str
    ) -> bool:
        """Hard-link to an earlier copy of the same inode; return False if there is none."""
        identity = stats.st_dev, stats.st_ino
        path = f"{target.path.rstrip('/')}/{name}"
        first_copy_path = self._copy_path_by_inode.setdefault(identity, path)
        if first_copy_path == path:
            return False
        os.link(
            f".{first_copy_path}", name, src_dir_fd=self._root.upper, dst_dir_fd=target.upper,
            follow_symlinks=False,
        )  # fmt: skip
        return True

    def _copy_regular_file(
        self, source: SourceDirectory, name: str, directory: int, new_name: str
    ) -> None:
        source_fd = source.open(name)
        try:
            target_fd = os.open(new_name, _CREATE_FLAGS, 0o600, dir_fd=directory)
            try:
                stats = os.fstat(source_fd)
                copy_content(source_fd, target_fd, stats)
                self._attributes.apply(source_fd, target_fd, stats)
            finally:
                os.close(target_fd)
        finally:
            os.close(source_fd)

    def _copy_special_file(
        self, parent: int, name: str, stats: os.stat_result, directory: int, new_name: str
    ) -> None:
        if stat.S_ISLNK(stats.st_mode):
            os.symlink(os.readlink(name, dir_fd=parent), new_name, dir_fd=directory)
        else:
            kind = stat.S_IFMT(stats.st_mode)
            os.mknod(new_name, kind | 0o600, stats.st_rdev, dir_fd=directory)
            os.chmod(new_name, self._attributes.mode(stats), dir_fd=directory)
        os.chown(new_name, *self._attributes.owner(stats), dir_fd=directory, follow_symlinks=False)
        os.utime(new_name, ns=get_times(stats), dir_fd=directory, follow_symlinks=False)


def _open_in_layers(source: SourceDirectory, open_: Callable[[int], int]) -> tuple[int, list[int]]:
    """Open a directory in the merged overlay mount, and in each layer that contains it."""
    view = open_(source.view)
    layers = []
    for layer in source.layers:
        try:
            layers.append(open_(layer))
        except OSError as error:
            if error.errno not in _NOT_FOUND_ERRNOS:
                os.close(view)
                raise
    return view, layers


def _hard_link(source: SourceDirectory, name: str, directory: int, new_name: str) -> bool:
    """Hard-link a file into the new layer; return False if that is not possible."""
    for layer in source.layers:
        try:
            os.link(name, new_name, src_dir_fd=layer, dst_dir_fd=directory, follow_symlinks=False)
        except FileNotFoundError:
            continue
        except OSError as error:
            if error.errno in _CANNOT_LINK_ERRNOS:
                return False
            raise
        return True
    return False
