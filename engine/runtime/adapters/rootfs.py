"""Access files in a container's rootfs; openat2's RESOLVE_IN_ROOT keeps symlinks inside it."""

from __future__ import annotations

import asyncio
import errno
import os
import posixpath
from contextlib import ExitStack, suppress
from pathlib import Path

from engine.adapters.openat2 import open_in_root, open_regular_file
from skep.api.errors import Internal, InvalidArgument, SkepError
from skep.process.tasks import finish_in_thread

_NOT_FOUND_ERRNOS = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.EACCES, errno.ENXIO})
_DIRECTORY_FLAGS = os.O_PATH | os.O_DIRECTORY
_DIRECTORY_MODE = 0o755
_MAX_READ_BYTES = 4 << 20
_STANDARD_DIRECTORIES = ("/dev/pts", "/dev/shm", "/proc", "/sys")  # noqa: S108  (a mount point)
_STANDARD_FILES = ("/dev/console", "/etc/hostname", "/etc/hosts", "/etc/resolv.conf")


class RootfsFiles:
    """Implements `Rootfs`.

    New files belong to `owner`, the host uid and gid of the container's root user.
    """

    def __init__(self, owner: tuple[int, int] = (0, 0)) -> None:
        self._owner = owner

    async def read(self, root: Path, path: str, limit: int = _MAX_READ_BYTES) -> bytes:
        """Return a regular file's content up to a limit; b"" if there is no such file."""
        return await asyncio.to_thread(_read, root, path, limit)

    async def read_all(self, root: Path, *paths: str) -> list[bytes]:
        """Return the contents of several files, as `read` does."""
        return await asyncio.to_thread(
            lambda: [_read(root, path, _MAX_READ_BYTES) for path in paths]
        )

    async def make_directory(self, root: Path, path: str) -> None:
        """Create a missing directory with its parents, owned by root, mode 0755."""
        await finish_in_thread(_make_directory, root, path, self._owner)

    async def make_mount_point(self, root: Path, path: str, *, is_file: bool) -> None:
        """Create an empty file or directory as a mount point, if the path does not exist."""
        await finish_in_thread(_make_mount_point, root, path, self._owner, is_file=is_file)

    async def add_standard_files(self, root: Path) -> None:
        """Create the files of Docker's init layer, such as /etc/mtab, where the image allows it."""
        await finish_in_thread(_add_standard_files, root, self._owner)


def _add_standard_files(root: Path, owner: tuple[int, int]) -> None:
    # Ignore errors: if the container needs one of these paths, the runtime reports the failure.
    for path in (*_STANDARD_DIRECTORIES, *_STANDARD_FILES):
        with suppress(SkepError, OSError):
            _make_mount_point(root, path, owner, is_file=path in _STANDARD_FILES, mode=0o755)
    with suppress(OSError), ExitStack() as descriptors:
        root_fd = os.open(root, _DIRECTORY_FLAGS | os.O_CLOEXEC)
        descriptors.callback(os.close, root_fd)
        etc_fd = open_in_root(root_fd, "/etc", _DIRECTORY_FLAGS)
        descriptors.callback(os.close, etc_fd)
        os.symlink("/proc/mounts", "mtab", dir_fd=etc_fd)
        os.chown("mtab", *owner, dir_fd=etc_fd, follow_symlinks=False)


def _read(root: Path, path: str, limit: int) -> bytes:
    root_fd = os.open(root, _DIRECTORY_FLAGS | os.O_CLOEXEC)
    try:
        fd = open_regular_file(root_fd, path)
    except OSError as error:
        if error.errno in _NOT_FOUND_ERRNOS:
            return b""
        raise Internal(f"cannot read {path} of the container: {error.strerror}") from error
    finally:
        os.close(root_fd)
    if fd is None:
        return b""
    with os.fdopen(fd, "rb") as file:
        return file.read(min(limit, os.fstat(fd).st_size))  # `read(n)` preallocates n bytes


def _make_directory(root: Path, path: str, owner: tuple[int, int]) -> None:
    root_fd = os.open(root, _DIRECTORY_FLAGS | os.O_CLOEXEC)
    try:
        os.close(_open_or_create_all(root_fd, path, owner))
    finally:
        os.close(root_fd)


def _make_mount_point(
    root: Path, path: str, owner: tuple[int, int], *, is_file: bool, mode: int = 0o644
) -> None:
    if not is_file:
        _make_directory(root, path, owner)
        return
    with ExitStack() as descriptors:
        root_fd = os.open(root, _DIRECTORY_FLAGS | os.O_CLOEXEC)
        descriptors.callback(os.close, root_fd)
        parent_fd = _open_or_create_all(root_fd, posixpath.dirname(path), owner)
        descriptors.callback(os.close, parent_fd)
        flags = os.O_CREAT | os.O_EXCL | os.O_WRONLY | os.O_NOFOLLOW | os.O_CLOEXEC
        with suppress(FileExistsError):
            fd = os.open(posixpath.basename(path), flags, mode, dir_fd=parent_fd)
            descriptors.callback(os.close, fd)
            os.fchown(fd, *owner)


def _open_or_create_all(root_fd: int, path: str, owner: tuple[int, int]) -> int:
    """Return a descriptor of the directory; create it and its parents if missing.

    Each path component is resolved starting from the root, so that even a symlink that is swapped
    in concurrently cannot lead outside the rootfs.
    """
    prefix = "/"
    current = open_in_root(root_fd, prefix, _DIRECTORY_FLAGS)
    for name in filter(None, posixpath.normpath("/" + path).split("/")):
        prefix = posixpath.join(prefix, name)
        try:
            child = _open_or_create(root_fd, current, prefix, name, owner)
        except OSError as error:
            if error.errno in {errno.ENOTDIR, errno.EEXIST, errno.ELOOP}:
                raise InvalidArgument(f"Cannot mkdir: {path} is not a directory") from error
            raise Internal(f"cannot create {path} in the container: {error.strerror}") from error
        finally:
            os.close(current)
        current = child
    return current


def _open_or_create(
    root_fd: int, parent_fd: int, prefix: str, name: str, owner: tuple[int, int]
) -> int:
    try:
        return open_in_root(root_fd, prefix, _DIRECTORY_FLAGS)
    except FileNotFoundError:
        try:
            os.mkdir(name, _DIRECTORY_MODE, dir_fd=parent_fd)
        except FileExistsError:
            # A dangling link: create its target, inside the root.
            return _create_link_target(root_fd, parent_fd, prefix, name, owner)
        fd = os.open(
            name, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=parent_fd
        )
        os.fchown(fd, *owner)
        os.fchmod(fd, _DIRECTORY_MODE)
        return fd


def _create_link_target(
    root_fd: int, parent_fd: int, prefix: str, name: str, owner: tuple[int, int]
) -> int:
    target = os.readlink(name, dir_fd=parent_fd)
    if not target.startswith("/"):
        target = posixpath.join(posixpath.dirname(prefix), target)
    if posixpath.normpath(target) == prefix:
        raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), prefix)
    os.close(_open_or_create_all(root_fd, target, owner))
    return open_in_root(root_fd, prefix, _DIRECTORY_FLAGS)
