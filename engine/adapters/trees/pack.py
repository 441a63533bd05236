"""Write a directory tree as a tar, using directory descriptors and never following symlinks.

The container may be running, so entries that disappear or change type during the walk are skipped.
"""

from __future__ import annotations

import errno
import os
import stat

from engine.adapters.trees import tarwriter
from engine.adapters.trees.tarwriter import TarMember, TarWriter
from engine.core.file_capabilities import capability_to_container
from engine.core.id_maps import IdMaps

DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
_FOLLOW_DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC
_READ_FLAGS = os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC | os.O_NONBLOCK | os.O_NOCTTY
_MAX_DEPTH = 900
_EXCLUDED_XATTR_PREFIXES = (
    "trusted.",
    "user.overlay.",
    "system.",
    "security.selinux",
    "security.ima",
)
_CAPABILITY_XATTR = "security.capability"
_RACE_ERRNOS = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENXIO, errno.ESTALE})


class Packer:
    """Adds files and directories to a tar; a hard-linked file's content is written only once.

    With `ids`, owners are written as ids inside a user namespace with these maps.
    """

    def __init__(self, output: TarWriter, ids: IdMaps | None = None) -> None:
        self._output = output
        self._ids = ids
        self._links: dict[tuple[int, int], bytes] = {}

    def add_path(self, path: str, name: bytes) -> None:
        """Write a path without following a final symlink; its tar entries are rooted at `name`."""
        info = os.lstat(path)
        is_directory = stat.S_ISDIR(info.st_mode)
        parent_path, _, filename = path.rpartition("/")
        fd = os.open(path if is_directory else parent_path or "/", _FOLLOW_DIRECTORY_FLAGS)
        try:
            if is_directory:
                self.add_tree(fd, name if name.endswith(b"/") else name + b"/")
            else:
                self.add_leaf(fd, filename, name, info)
        finally:
            os.close(fd)

    def add_tree(self, directory: int, name: bytes, depth: int = 0) -> None:
        """Write a directory recursively; `name` ends with "/", or is "" to omit its own entry."""
        if depth > _MAX_DEPTH:
            raise OSError(errno.ELOOP, "directories nest too deep", name[:200])
        if name:
            self.add_directory(directory, name)
        for filename, info in list_entries(directory):
            if not stat.S_ISDIR(info.st_mode):
                self.add_leaf(directory, filename, name + os.fsencode(filename), info)
                continue
            subdirectory = open_if_present(filename, DIRECTORY_FLAGS, directory)
            if subdirectory is not None:
                try:
                    self.add_tree(subdirectory, name + os.fsencode(filename) + b"/", depth + 1)
                finally:
                    os.close(subdirectory)

    def add_directory(self, directory: int, name: bytes) -> None:
        """Write the entry of an open directory."""
        member = self._create_member(name, tarwriter.DIRECTORY, os.fstat(directory))
        member.xattrs = self._get_xattrs(directory)
        self._output.add(member)

    def add_leaf(self, parent: int, filename: str, name: bytes, info: os.stat_result) -> None:
        """Write an entry other than a directory; sockets are skipped, as in tar."""
        kind = stat.S_IFMT(info.st_mode)
        if kind == stat.S_IFSOCK:
            return
        if info.st_nlink > 1:
            inode = (info.st_dev, info.st_ino)
            first_name = self._links.setdefault(inode, name)
            if first_name is not name:
                member = self._create_member(name, tarwriter.HARD_LINK, info)
                member.link = first_name
                self._output.add(member)
                return
        if kind == stat.S_IFREG:
            self._add_file(parent, filename, name)
        else:
            self._add_special(parent, filename, name, info)

    def add_whiteout(self, name: bytes, info: os.stat_result) -> None:
        """Write an empty file that marks an entry of a lower layer as deleted."""
        member = self._create_member(name, tarwriter.REGULAR, info)
        member.mode = 0
        self._output.add(member)

    def _add_file(self, parent: int, filename: str, name: bytes) -> None:
        fd = open_if_present(filename, _READ_FLAGS, parent)
        if fd is None:
            return
        try:
            info = os.fstat(fd)
            if stat.S_ISREG(info.st_mode):
                member = self._create_member(name, tarwriter.REGULAR, info)
                member.size = info.st_size
                member.xattrs = self._get_xattrs(fd)
                self._output.add_file(member, fd)
        finally:
            os.close(fd)

    def _add_special(self, parent: int, filename: str, name: bytes, info: os.stat_result) -> None:
        if stat.S_ISLNK(info.st_mode):
            member = self._create_member(name, tarwriter.SYMLINK, info)
            try:
                member.link = os.fsencode(os.readlink(filename, dir_fd=parent))
            except OSError:
                return
        elif stat.S_ISFIFO(info.st_mode):
            member = self._create_member(name, tarwriter.FIFO, info)
        else:
            is_char = stat.S_ISCHR(info.st_mode)
            kind = tarwriter.CHAR if is_char else tarwriter.BLOCK_DEVICE
            member = self._create_member(name, kind, info)
            member.device = os.major(info.st_rdev), os.minor(info.st_rdev)
        self._output.add(member)

    def _create_member(self, name: bytes, kind: bytes, info: os.stat_result) -> TarMember:
        member = TarMember(name, kind, info)
        if self._ids is not None:
            member.uid, member.gid = self._ids.to_container(member.uid, member.gid)
        return member

    def _get_xattrs(self, descriptor: int) -> dict[str, bytes]:
        xattrs = _read_xattrs(descriptor)
        if self._ids is not None and _CAPABILITY_XATTR in xattrs:
            xattrs[_CAPABILITY_XATTR] = capability_to_container(
                xattrs[_CAPABILITY_XATTR], self._ids.root[0]
            )
        return xattrs


def list_entries(directory: int) -> list[tuple[str, os.stat_result]]:
    """Return the entries of an open directory, sorted by the bytes of their names."""
    entries = []
    with os.scandir(directory) as items:
        for item in items:
            try:
                entries.append((item.name, item.stat(follow_symlinks=False)))
            except FileNotFoundError:
                continue
    entries.sort(key=lambda pair: os.fsencode(pair[0]))
    return entries


def open_if_present(filename: str, flags: int, parent: int) -> int | None:
    """Open an entry; return None if it is gone or has changed its type."""
    try:
        return os.open(filename, flags, dir_fd=parent)
    except OSError as error:
        if error.errno in _RACE_ERRNOS:
            return None
        raise


def _read_xattrs(descriptor: int) -> dict[str, bytes]:
    """Return the extended attributes to archive: file capabilities and user attributes."""
    try:
        names = os.listxattr(descriptor)
    except OSError:
        return {}
    xattrs = {}
    for name in sorted(names):
        if not name.startswith(_EXCLUDED_XATTR_PREFIXES):
            try:
                xattrs[name] = os.getxattr(descriptor, name)
            except OSError:
                continue
    return xattrs
