"""Write directories of a new layer on top of its lower layers, without a mount.

The layer is written as overlayfs would write it: a directory that exists only in the lower layers
is copied up with its attributes before an entry is added. Nothing else may write to the layer
concurrently. The worker process imports this module, so its imports must stay fast.
"""

from __future__ import annotations

import errno
import os
import stat

from engine.adapters.whiteouts import OPAQUE_XATTR, is_opaque, is_whiteout
from engine.builder.fileops.copy_attributes import get_times
from engine.builder.fileops.select_sources import DIRECTORY_FLAGS, MAX_DEPTH
from engine.builder.fileops.xattrs import read_xattrs, set_xattr

_NO_FD = -1
_MAX_SYMLINKS = 40
_NEW_DIRECTORY_MODE = 0o755


class CopyConflict(Exception):
    """A copy cannot proceed, for example because a file is where a directory is needed."""


class LayerDirectory:
    """A directory, with descriptors in the new layer (`upper`) and the lower layers (`lower`).

    A descriptor is -1 if the directory does not exist there. `times` holds the directory's atime
    and mtime in ns. They are applied by `close`, because adding entries changes them.
    """

    __slots__ = ("_is_new", "lower", "name", "parent", "times", "upper")

    def __init__(
        self,
        parent: LayerDirectory | None,
        name: str,
        upper: int,
        lower: int,
        times: tuple[int, int] | None = None,
        *,
        is_new: bool = False,
    ) -> None:
        self.parent = parent
        self.name = name
        self.upper = upper
        self.lower = lower
        self.times = times
        self._is_new = is_new

    @classmethod
    def open_root(cls, upper: int, lower: int) -> LayerDirectory:
        """Open the root directory. If the layer is empty, copy up the lower root's attributes."""
        if lower != _NO_FD and not os.listdir(upper):
            copy_up_attributes(lower, upper)
        times = get_times(os.fstat(upper))
        return cls(None, "", os.dup(upper), os.dup(lower) if lower != _NO_FD else _NO_FD, times)

    @property
    def path(self) -> str:
        """The path from the root, for messages."""
        return f"{self.parent.path.rstrip('/')}/{self.name}" if self.parent else "/"

    def stat_entry(self, name: str) -> os.stat_result | None:
        """Return the stat of an entry, or None if it is missing or is a whiteout."""
        if self._is_new:
            return None
        for directory in (self.upper, self.lower):
            if directory != _NO_FD:
                try:
                    stats = os.stat(name, dir_fd=directory, follow_symlinks=False)
                except FileNotFoundError:
                    continue
                return None if is_whiteout(stats) else stats
        return None

    def read_link(self, name: str) -> str:
        """Return the target of a symlink."""
        try:
            return os.readlink(name, dir_fd=self.upper if self.upper != _NO_FD else self.lower)
        except FileNotFoundError:
            return os.readlink(name, dir_fd=self.lower)

    def enter(self, name: str) -> LayerDirectory:
        """Open an existing subdirectory. The caller must close it."""
        upper = _open_directory(name, self.upper)
        lower = (
            _NO_FD if upper != _NO_FD and is_opaque(upper) else _open_directory(name, self.lower)
        )
        stats = os.fstat(upper if upper != _NO_FD else lower)
        return LayerDirectory(self, name, upper, lower, get_times(stats))

    def new_child(self, name: str) -> LayerDirectory:
        """Return a new subdirectory, which is not created on disk until it is first needed."""
        return LayerDirectory(self, name, _NO_FD, _NO_FD, is_new=True)

    def ensure_upper(self) -> int:
        """Create the directory and its parents in the new layer if needed, and return `upper`."""
        if self.upper == _NO_FD:
            assert self.parent is not None
            parent_fd = self.parent.ensure_upper()
            # A directory that replaces a whiteout must be opaque, to keep lower entries hidden.
            hides_lower = self._is_new and self.parent.unlink(self.name)
            os.mkdir(self.name, 0o700, dir_fd=parent_fd)
            self.upper = os.open(self.name, DIRECTORY_FLAGS, dir_fd=parent_fd)
            if hides_lower:
                os.setxattr(self.upper, OPAQUE_XATTR, b"y")
            if self.lower != _NO_FD:
                copy_up_attributes(self.lower, self.upper)
        return self.upper

    def unlink(self, name: str) -> bool:
        """Delete a non-directory entry from the new layer; return whether it existed."""
        if self.upper == _NO_FD or self._is_new:
            return False
        try:
            os.unlink(name, dir_fd=self.upper)
        except FileNotFoundError:
            return False
        return True

    def close(self) -> None:
        """Set the times and close the directory. Its parents stay open."""
        if self.upper != _NO_FD:
            if self.times is not None:
                os.utime(self.upper, ns=self.times)
            os.close(self.upper)
        if self.lower != _NO_FD:
            os.close(self.lower)


class ResolvedPath:
    """The open directories along a path, with symlinks resolved inside the tree.

    `directory` is the last directory that exists. `missing_parts` lists the remaining components,
    which do not exist or are not directories.
    """

    def __init__(self, root: LayerDirectory, path: str) -> None:
        """Resolve the path as far as its directories exist. Errors: CopyConflict, OSError."""
        self._root = root
        self._entered: list[LayerDirectory] = []
        self.directory = root
        self.missing_parts: list[str] = []
        try:
            self._resolve(path)
        except BaseException:
            self.close()
            raise

    def make_directories(
        self,
        names: list[str],
        owner: tuple[int, int],
        times: tuple[int, int] | None,
        *,
        inherits_group: bool = False,
    ) -> LayerDirectory:
        """Create missing directories (mode 0755); return the innermost. Errors: CopyConflict.

        They inherit the parent's setgid bit, and with `inherits_group` also its group.
        """
        for name in names:
            if self.directory.stat_entry(name) is not None:
                raise CopyConflict(
                    f"cannot copy to non-directory: {self.directory.path.rstrip('/')}/{name}"
                )
            directory = self.directory.new_child(name)
            self._entered.append(directory)
            fd = directory.ensure_upper()
            setgid_bit = os.fstat(fd).st_mode & stat.S_ISGID  # inherited from the parent by mkdir
            os.fchown(fd, owner[0], -1 if setgid_bit and inherits_group else owner[1])
            os.fchmod(fd, _NEW_DIRECTORY_MODE | setgid_bit)
            directory.times = times
            self.directory = directory
        return self.directory

    def close(self) -> None:
        """Close all directories but the root, the innermost first."""
        while self._entered:
            self._entered.pop().close()

    def _resolve(self, path: str) -> None:
        parts = path.split("/")[::-1]
        symlink_count = 0
        while parts:
            part = parts.pop()
            if part in {"", "."}:
                continue
            if part == "..":
                self._leave()
                continue
            stats = None if self.missing_parts else self.directory.stat_entry(part)
            if stats is None:
                self.missing_parts.append(part)
            elif stat.S_ISLNK(stats.st_mode):
                symlink_count += 1
                if symlink_count > _MAX_SYMLINKS:
                    raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
                target = self.directory.read_link(part)
                if target.startswith("/"):
                    self.directory = self._root
                parts += target.split("/")[::-1]
            elif stat.S_ISDIR(stats.st_mode):
                self._enter(part)
            elif any(later_part not in {"", "."} for later_part in parts):
                raise CopyConflict(f"{self.directory.path.rstrip('/')}/{part}: not a directory")
            else:
                self.missing_parts.append(part)

    def _leave(self) -> None:
        if self.missing_parts:
            self.missing_parts.pop()
        else:
            self.directory = self.directory.parent or self.directory

    def _enter(self, name: str) -> None:
        if len(self._entered) > MAX_DEPTH:
            raise OSError(errno.ELOOP, "directories are nested too deeply", name)
        self.directory = self.directory.enter(name)
        self._entered.append(self.directory)


def copy_up_attributes(source: int, target: int) -> None:
    """Copy the owner, xattrs, mode and times from one open directory to another."""
    stats = os.fstat(source)
    os.fchown(target, stats.st_uid, stats.st_gid)
    for name, value in read_xattrs(source).items():
        set_xattr(target, name, value)
    os.fchmod(target, stat.S_IMODE(stats.st_mode))
    os.utime(target, ns=get_times(stats))


def _open_directory(name: str, parent: int) -> int:
    """Open a subdirectory; return -1 if it does not exist."""
    if parent == _NO_FD:
        return _NO_FD
    try:
        return os.open(name, DIRECTORY_FLAGS, dir_fd=parent)
    except (FileNotFoundError, NotADirectoryError):
        return _NO_FD
    except OSError as error:
        if error.errno == errno.ELOOP:  # a symlink
            return _NO_FD
        raise
