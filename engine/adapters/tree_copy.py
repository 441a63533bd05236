"""Copy a directory tree on the same machine, without following symlinks.

Neither tree is trusted: the source is an image's content, and the target is a volume that a running
container can modify concurrently. So every system call takes a directory descriptor and a single
path component.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import stat
from typing import NamedTuple

_DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
_READ_FLAGS = os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC | os.O_NONBLOCK
_CREATE_FLAGS = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
_CHUNK_BYTES = 16 << 20
_SMALL_FILE_BYTES = 64 << 10  # files up to this size are copied with one read and one write
_FICLONE = 0x40049409  # ioctl_ficlone(2)
_BLOCK_BYTES = 512  # unit of st_blocks, on every file system
# Each level needs three descriptors. Real images are much shallower.
_MAX_DEPTH = 128
# These xattrs are overlayfs metadata, and are not copied.
_OVERLAY_XATTR_PREFIXES = ("trusted.overlay.", "user.overlay.")
_XATTR_UNSUPPORTED_ERRNOS = {errno.ENOTSUP, errno.EPERM, errno.ENODATA}


class _FirstLink(NamedTuple):
    """The first copy of a hard-linked file: an open directory, and the file's name in it."""

    parent: int
    name: str


def copy_tree(source: int, target: int) -> None:
    """Copy the contents, owner, mode and times of the directory `source` to `target`.

    Both are directory descriptors. The copy preserves owners, modes, xattrs, hard links within the
    tree, symlinks, devices, FIFOs, holes, atime and mtime. Sockets are skipped, as in tar.
    Errors:  OSError; files that were already copied remain. Blocks: call it in a thread.
    """
    links: dict[tuple[int, int], _FirstLink] = {}
    open_directories: list[int] = []
    try:
        _copy_directory(source, target, links, open_directories, depth=0)
    finally:
        for directory in open_directories:
            os.close(directory)


def _copy_directory(
    source: int,
    target: int,
    links: dict[tuple[int, int], _FirstLink],
    open_directories: list[int],
    depth: int,
) -> None:
    if depth > _MAX_DEPTH:
        raise OSError(errno.ELOOP, f"directories nest deeper than {_MAX_DEPTH}")
    target_for_links = -1  # a duplicate of `target`, opened for the first hard-linked file
    with os.scandir(source) as entries:
        for entry in entries:
            info = entry.stat(follow_symlinks=False)
            inode = (info.st_dev, info.st_ino)
            if stat.S_ISDIR(info.st_mode):
                _copy_subdirectory(source, target, entry.name, links, open_directories, depth)
            elif info.st_nlink > 1 and inode in links:
                first = links[inode]
                os.link(
                    first.name,
                    entry.name,
                    src_dir_fd=first.parent,
                    dst_dir_fd=target,
                    follow_symlinks=False,
                )
            else:
                _copy_non_directory(source, target, entry.name, info)
                if info.st_nlink > 1:
                    if target_for_links < 0:
                        target_for_links = os.dup(target)
                        open_directories.append(target_for_links)
                    links[inode] = _FirstLink(target_for_links, entry.name)
    copy_metadata(source, target, os.fstat(source))


def _copy_subdirectory(
    source: int,
    target: int,
    name: str,
    links: dict[tuple[int, int], _FirstLink],
    open_directories: list[int],
    depth: int,
) -> None:
    with contextlib.ExitStack() as stack:
        source_child = _open(stack, name, _DIRECTORY_FLAGS, source)
        os.mkdir(name, 0o700, dir_fd=target)
        target_child = _open(stack, name, _DIRECTORY_FLAGS, target)
        _copy_directory(source_child, target_child, links, open_directories, depth + 1)


def _copy_non_directory(source: int, target: int, name: str, info: os.stat_result) -> None:
    kind = stat.S_IFMT(info.st_mode)
    match kind:
        case stat.S_IFREG:
            _copy_file(source, target, name)
        case stat.S_IFLNK:
            os.symlink(os.readlink(name, dir_fd=source), name, dir_fd=target)
            _copy_metadata_by_name(name, info, target)
        case stat.S_IFCHR | stat.S_IFBLK | stat.S_IFIFO:
            os.mknod(name, kind | 0o600, info.st_rdev, dir_fd=target)
            _copy_metadata_by_name(name, info, target)


def _copy_file(source: int, target: int, name: str) -> None:
    with contextlib.ExitStack() as stack:
        source_fd = _open(stack, name, _READ_FLAGS, source)
        info = os.fstat(source_fd)
        if not stat.S_ISREG(info.st_mode):
            raise OSError(errno.ESTALE, f"{name!r} changed while it was copied")
        target_fd = _open(stack, name, _CREATE_FLAGS, target, 0o600)
        copy_content(source_fd, target_fd, info)
        copy_metadata(source_fd, target_fd, info)


def copy_content(source_fd: int, target_fd: int, info: os.stat_result) -> None:
    """Copy the data of an open file to an empty one, and preserve holes."""
    size = info.st_size
    if size <= _SMALL_FILE_BYTES and info.st_blocks * _BLOCK_BYTES >= size:
        os.write(target_fd, os.read(source_fd, size))
        return
    if _reflink(source_fd, target_fd):
        return
    position = 0
    while position < size:
        try:
            position = os.lseek(source_fd, position, os.SEEK_DATA)
        except OSError as error:
            if error.errno != errno.ENXIO:
                raise
            break
        end = os.lseek(source_fd, position, os.SEEK_HOLE)
        os.lseek(target_fd, position, os.SEEK_SET)
        while position < end:
            sent = os.sendfile(target_fd, source_fd, position, min(end - position, _CHUNK_BYTES))
            if sent == 0:
                break
            position += sent
        if position < end:  # the source was truncated during the copy
            break
    os.ftruncate(target_fd, size)


def _reflink(source_fd: int, target_fd: int) -> bool:
    """Clone a file with FICLONE (copy-on-write); return False if that is not supported."""
    try:
        fcntl.ioctl(target_fd, _FICLONE, source_fd)
    except OSError:
        return False  # not on xfs or btrfs, or across file systems
    return True


def copy_metadata(source: int, target: int, info: os.stat_result) -> None:
    """Copy the owner, xattrs, mode and times to an open file or directory.

    The owner is set first, because chown(2) clears file capabilities (an xattr) and the setuid bit.
    """
    os.fchown(target, info.st_uid, info.st_gid)
    for name in _list_xattrs(source):
        if not name.startswith(_OVERLAY_XATTR_PREFIXES):
            _set_xattr(target, name, os.getxattr(source, name))
    os.fchmod(target, stat.S_IMODE(info.st_mode))
    os.utime(target, ns=(info.st_atime_ns, info.st_mtime_ns))


def _list_xattrs(source: int) -> list[str]:
    try:
        return os.listxattr(source)
    except OSError as error:
        if error.errno in _XATTR_UNSUPPORTED_ERRNOS:
            return []
        raise


def _set_xattr(target: int, name: str, value: bytes) -> None:
    """Set an xattr, if the target's file system supports it."""
    try:
        os.setxattr(target, name, value)
    except OSError as error:
        if error.errno not in _XATTR_UNSUPPORTED_ERRNOS:
            raise


def _copy_metadata_by_name(name: str, info: os.stat_result, directory: int) -> None:
    """Set the owner, mode and times of a symlink, device or FIFO, which must not be opened."""
    os.chown(name, info.st_uid, info.st_gid, dir_fd=directory, follow_symlinks=False)
    if not stat.S_ISLNK(info.st_mode):
        with contextlib.ExitStack() as stack:
            entry = _open(stack, name, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC, directory)
            # chmod(2) on the link in /proc/self/fd changes the open file, even after a rename.
            os.chmod(f"/proc/self/fd/{entry}", stat.S_IMODE(info.st_mode))
    os.utime(name, ns=(info.st_atime_ns, info.st_mtime_ns), dir_fd=directory, follow_symlinks=False)


def _open(stack: contextlib.ExitStack, name: str, flags: int, directory: int, mode: int = 0) -> int:
    fd = os.open(name, flags, mode, dir_fd=directory)
    stack.callback(os.close, fd)
    return fd


def main(arguments: list[str]) -> str | None:
    """Run the worker `copy SOURCE_FD TARGET_FD`; return an error as `ERRNO MESSAGE`."""
    try:
        copy_tree(int(arguments[0]), int(arguments[1]))
    except OSError as error:
        return f"{error.errno or 0} {error.strerror or error}"
    return None
