"""Apply a layer's tar entries to this process's root directory, including whiteouts.

The process is chrooted, so the kernel confines every path, symlink and `..` to the layer. The path
checks here exist only to give clear errors.
Source:  OCI image spec, layer.md ("Representing Changes", whiteouts); overlayfs.rst (whiteouts are
         character devices 0/0, opaque directories have trusted.overlay.opaque=y).
"""

from __future__ import annotations

import errno
import os
import stat

from engine.adapters.unpacking import tar
from engine.adapters.unpacking.tar import TarEntry, TarError, TarSource, format_name
from engine.adapters.whiteouts import IS_ROOTLESS, OPAQUE_XATTR, is_whiteout
from engine.core.file_capabilities import capability_to_host
from engine.core.id_maps import IdMaps, UnmappedId

TYPE_CHECKING = False  # importing `typing` would slow down the worker's startup
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from typing import Protocol
else:
    Protocol = object

_WHITEOUT_PREFIX = b".wh."
_WHITEOUT_OPAQUE_DIR = b".wh..wh..opq"
_WHITEOUT_META_PREFIX = b".wh..wh."
_OVERLAY_XATTR_PREFIXES = (b"trusted.overlay.", b"user.overlay.")
_CAPABILITY_XATTR = b"security.capability"
_PARENT_MODE = 0o755
_CREATE_FLAGS = os.O_CREAT | os.O_EXCL | os.O_WRONLY | os.O_NOFOLLOW | os.O_CLOEXEC


class CopyingSource(TarSource, Protocol):
    """A tar input stream that can copy its next bytes directly to a file."""

    def copy_to(self, fd: int, count: int) -> None:
        """Write exactly `count` bytes to a file, at its position."""


class LayerApplier:
    """Applies entries one by one; `finish` sets the times of directories.

    `has_lower_layers` is False for a base layer, whose whiteouts hide nothing and are ignored.
    With `ids` (`userns-remap`), the entries' owners are mapped to host ids.
    """

    def __init__(
        self, source: CopyingSource, *, has_lower_layers: bool, ids: IdMaps | None = None
    ) -> None:
        self._source = source
        self._has_lower_layers = has_lower_layers
        self._ids = ids
        self._root_owner = ids.root if ids else None
        self._directory_times: dict[bytes, int] = {}
        self._implicit_parents: set[bytes] = set()
        self._opaque: set[bytes] = set()
        self._whiteouts: set[bytes] = set()
        self.size = 0

    def apply(self, entry: TarEntry) -> None:
        """Create one entry. Errors: TarError, OSError."""
        path = clean_path(entry.name)
        base = path.rpartition(b"/")[2]
        if base.startswith(_WHITEOUT_PREFIX):
            self._apply_whiteout(path, base)
        elif path == b".":
            if entry.kind == tar.DIRECTORY:
                self._map_owner(entry)
                self._create_directory(path, entry)
        elif IS_ROOTLESS and entry.kind in {tar.CHAR, tar.BLOCK_DEVICE} and any(entry.device):
            # Skip the device, which cannot be created in a user namespace. Images keep devices in
            # /dev, which the runtime mounts over anyway.
            self._create_parents(path)
        else:
            self.create_entry(path, entry)

    def finish(self) -> None:
        """Set the mtimes of directories. This runs last, because creating entries changes them.

        Whiteouts in opaque directories are deleted, since overlayfs would show them in listings.
        """
        for path in self._whiteouts if self._opaque else ():
            if any(ancestor in self._opaque for ancestor in _ancestors(path)):
                _remove_whiteout(path)
        for path, mtime_ns in self._directory_times.items():
            try:
                os.utime(path, ns=(mtime_ns, mtime_ns), follow_symlinks=False)
            except (FileNotFoundError, NotADirectoryError):
                continue

    def iter_implicit_parents(self) -> Iterator[bytes]:
        """Yield the parent directories that were created without a tar entry of their own.

        Directories inside an opaque directory are omitted.
        """
        for path in self._implicit_parents - self._directory_times.keys():
            if not any(ancestor in self._opaque for ancestor in _ancestors(path)):
                yield path

    def create_entry(self, path: bytes, entry: TarEntry) -> None:
        """Create an entry at a cleaned path, without interpreting whiteout names."""
        self._map_owner(entry)
        try:
            try:
                self._create(path, entry)
            except (FileNotFoundError, NotADirectoryError):
                self._create_parents(path)
                self._create(path, entry)
        except OSError as error:
            if IS_ROOTLESS and error.errno == errno.EINVAL and max(entry.uid, entry.gid) > 0xFFFF:
                raise TarError(
                    f"{format_name(path)} belongs to {entry.uid}:{entry.gid}: the rootless "
                    "daemon's user needs that many ids in /etc/subuid and /etc/subgid"
                ) from error
            raise

    def _map_owner(self, entry: TarEntry) -> None:
        """Convert an entry's owner to host ids."""
        if self._ids is None:
            return
        try:
            entry.uid, entry.gid = self._ids.to_host(entry.uid, entry.gid)
        except UnmappedId as error:
            raise TarError(f"{format_name(entry.name)}: {error}") from None
        if _CAPABILITY_XATTR in entry.xattrs:
            capability = capability_to_host(entry.xattrs[_CAPABILITY_XATTR], self._ids.root[0])
            entry.xattrs = {**entry.xattrs, _CAPABILITY_XATTR: capability}

    def _create(self, path: bytes, entry: TarEntry) -> None:
        kind = entry.kind
        if kind == tar.REGULAR:
            self._create_file(path, entry)
        elif kind == tar.DIRECTORY:
            self._create_directory(path, entry)
        elif kind == tar.SYMLINK:
            _create_or_replace(path, lambda: os.symlink(entry.link, path))
            self._set_attributes(path, entry)
        elif kind == tar.HARD_LINK:
            _create_hard_link(path, clean_path(entry.link))
        elif kind in {tar.CHAR, tar.BLOCK_DEVICE, tar.FIFO}:
            _create_or_replace(path, lambda: _create_node(path, entry))
            os.chmod(path, entry.mode)
            self._set_attributes(path, entry)
        else:
            raise TarError(f"unknown kind of tar entry {kind!r}: {format_name(path)}")

    def _create_file(self, path: bytes, entry: TarEntry) -> None:
        try:
            fd = os.open(path, _CREATE_FLAGS, 0o600)
        except FileExistsError:
            _remove_all(path)
            fd = os.open(path, _CREATE_FLAGS, 0o600)
        try:
            if entry.regions is None:
                if entry.size:
                    self._source.copy_to(fd, entry.size)
            else:
                for offset, length in entry.regions:
                    os.lseek(fd, offset, os.SEEK_SET)
                    self._source.copy_to(fd, length)
                os.ftruncate(fd, entry.real_size)
            os.fchown(fd, entry.uid, entry.gid)
            os.fchmod(fd, entry.mode)
            if entry.xattrs:
                _set_xattrs(fd, entry)
            os.utime(fd, ns=(entry.mtime_ns, entry.mtime_ns))
        finally:
            os.close(fd)
        self.size += entry.size

    def _create_directory(self, path: bytes, entry: TarEntry) -> None:
        try:
            os.mkdir(path, 0o700)
        except FileExistsError:
            if not stat.S_ISDIR(os.lstat(path).st_mode):
                _remove_all(path)
                os.mkdir(path, 0o700)
                # The replaced whiteout or file hid the lower directory, so keep it hidden.
                if self._has_lower_layers:
                    self._set_opaque(path)
        os.chown(path, entry.uid, entry.gid)
        os.chmod(path, entry.mode)
        if entry.xattrs:
            _set_xattrs(path, entry)
        self._directory_times[path] = entry.mtime_ns

    def _set_attributes(self, path: bytes, entry: TarEntry) -> None:
        os.chown(path, entry.uid, entry.gid, follow_symlinks=False)
        if entry.kind != tar.SYMLINK:
            os.chmod(path, entry.mode)
        if entry.xattrs:
            _set_xattrs(path, entry)
        os.utime(path, ns=(entry.mtime_ns, entry.mtime_ns), follow_symlinks=False)

    def _apply_whiteout(self, path: bytes, base: bytes) -> None:
        parent = path.rpartition(b"/")[0] or b"."
        if base == _WHITEOUT_OPAQUE_DIR:
            if self._has_lower_layers:
                self._create_parents(path)
                self._set_opaque(parent)
            return
        if base.startswith(_WHITEOUT_META_PREFIX):
            return
        name = base[len(_WHITEOUT_PREFIX) :]
        if name in {b"", b".", b".."}:
            raise TarError(f"invalid whiteout name: {format_name(path)}")
        if self._has_lower_layers:
            self._create_parents(path)
            self._create_whiteout(parent + b"/" + name if parent != b"." else name)

    def _create_whiteout(self, path: bytes) -> None:
        """Hide a path in the lower layers. If this layer has an entry there, it stays visible."""
        self._whiteouts.add(path)
        try:
            info = os.lstat(path)
        except FileNotFoundError:
            os.mknod(path, stat.S_IFCHR, os.makedev(0, 0))
            return
        if stat.S_ISDIR(info.st_mode):
            self._implicit_parents.discard(path)
            self._set_opaque(path)

    def _set_opaque(self, directory: bytes) -> None:
        os.setxattr(directory, OPAQUE_XATTR, b"y")
        self._opaque.add(directory)

    def _create_parents(self, path: bytes) -> None:
        """Create missing parent directories of a path, owned by root, mode 0755."""
        for ancestor in _ancestors(path):
            try:
                os.mkdir(ancestor, _PARENT_MODE)
                self._implicit_parents.add(ancestor)
            except FileExistsError:
                if ancestor not in self._whiteouts or not is_whiteout(os.lstat(ancestor)):
                    continue
                os.unlink(ancestor)
                os.mkdir(ancestor, _PARENT_MODE)
                self._set_opaque(ancestor)
            # Reset the group and the setgid bit, which may be inherited from the parent.
            os.chown(ancestor, *(self._root_owner or (0, 0)), follow_symlinks=False)
            os.chmod(ancestor, _PARENT_MODE)


def clean_path(name: bytes) -> bytes:
    """Return a path relative to the root; "." for the root itself.

    Errors:  TarError if `..` escapes from the root.
    """
    parts: list[bytes] = []
    for part in name.split(b"/"):
        if part == b"..":
            if not parts:
                raise TarError(f"path outside of the layer: {format_name(name)}")
            parts.pop()
        elif part not in {b"", b"."}:
            parts.append(part)
    return b"/".join(parts) or b"."


def _ancestors(path: bytes) -> Iterator[bytes]:
    """Yield the parent directories of a path, from the top down."""
    position = path.find(b"/")
    while position > 0:
        yield path[:position]
        position = path.find(b"/", position + 1)


def _remove_all(path: bytes) -> None:
    """Delete the file or tree at a path, if it exists.

    Subdirectories are renamed into the root before they are emptied, so PATH_MAX does not limit
    the depth.
    """
    try:
        os.unlink(path)
    except FileNotFoundError:
        return
    except IsADirectoryError:
        _remove_tree(path)


def _remove_tree(path: bytes) -> None:
    pending = [path]
    count = 0
    while pending:
        directory = pending[-1]
        moved = False
        with os.scandir(directory) as items:
            for item in items:
                if item.is_dir(follow_symlinks=False):
                    count += 1
                    moved_path = b".skep-removed-%d" % count
                    while os.path.lexists(moved_path):
                        count += 1
                        moved_path = b".skep-removed-%d" % count
                    pending.append(_try_rename(item.path, moved_path))
                    moved = True
                else:
                    os.unlink(item.path)
        if not moved:
            os.rmdir(directory)
            pending.pop()


def _try_rename(directory: bytes, moved_path: bytes) -> bytes:
    """Rename a directory and return its new path.

    If overlayfs refuses the rename (EXDEV), the old path is returned.
    """
    try:
        os.rename(directory, moved_path)
    except OSError as error:
        if error.errno == errno.EXDEV:
            return directory
        raise
    return moved_path


def _remove_whiteout(path: bytes) -> None:
    try:
        if is_whiteout(os.lstat(path)):
            os.unlink(path)
    except (FileNotFoundError, NotADirectoryError):
        return


def _create_hard_link(path: bytes, target: bytes) -> None:
    if path == target:
        return
    try:
        _create_or_replace(path, lambda: os.link(target, path, follow_symlinks=False))
    except FileNotFoundError:
        if not os.path.lexists(target):
            raise TarError(
                f"hard link to {format_name(target)}, which is not in the layer"
            ) from None
        raise
    except PermissionError:
        raise TarError(f"hard link to {format_name(target)}, which is a directory") from None


def _create_or_replace(path: bytes, create: Callable[[], None]) -> None:
    """Call `create`, replacing an existing entry at the path."""
    try:
        create()
    except FileExistsError:
        _remove_all(path)
        create()


def _create_node(path: bytes, entry: TarEntry) -> None:
    kinds = {tar.CHAR: stat.S_IFCHR, tar.BLOCK_DEVICE: stat.S_IFBLK, tar.FIFO: stat.S_IFIFO}
    major, minor = entry.device
    # Linux has 12 bits for the major number and 20 for the minor.
    if not (0 <= major < 1 << 12 and 0 <= minor < 1 << 20):
        raise TarError(f"device number out of range: {format_name(path)}")
    os.mknod(path, kinds[entry.kind] | 0o600, os.makedev(major, minor))


def _set_xattrs(file: int | bytes, entry: TarEntry) -> None:
    for name, value in entry.xattrs.items():
        if name.startswith(_OVERLAY_XATTR_PREFIXES):
            continue  # a layer must not set overlayfs's own metadata
        try:
            if isinstance(file, int):
                os.setxattr(file, name, value)
            else:
                os.setxattr(file, name, value, follow_symlinks=False)
        except OSError as error:
            ignored = error.errno == errno.ENOTSUP or (
                error.errno == errno.EPERM and name != _CAPABILITY_XATTR
            )
            if error.errno in {errno.ENOSPC, errno.E2BIG, errno.ERANGE, errno.EINVAL}:
                message = (
                    f"extended attribute {format_name(name)} of {format_name(entry.name)}: {error}"
                )
                raise TarError(message) from error
            if not ignored:
                raise
