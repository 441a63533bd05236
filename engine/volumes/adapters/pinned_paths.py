"""Pin subpaths of volumes and images by bind-mounting their open file descriptors.

A container cannot redirect such a mount by swapping in a symlink after the path was validated.
The mounts are at `<exec root>/mounts/<container id>/<number>`.
"""

from __future__ import annotations

import asyncio
import errno
import os
import stat
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from engine.adapters.openat2 import open_beneath, open_in_root
from engine.adapters.volume_mount import list_mount_points, unmount_all
from skep.api.errors import Internal, InvalidArgument, NotFound
from skep.process import linux
from skep.process.tasks import finish_in_thread

T = TypeVar("T")

_DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC
_KEPT_FLAGS = linux.MS_NOSUID | linux.MS_NODEV | linux.MS_NOEXEC  # same values as in statvfs(3)


class BindMountPinner:
    """Implements `PinnedPaths`, with the mounts in `root`."""

    def __init__(self, root: Path, data_root: Path) -> None:
        self._root = root
        self._data_root = data_root

    async def pin(
        self, container_id: str, number: int, base: Path, subpath: str, *, is_root: bool = False
    ) -> Path:
        """Bind-mount `subpath` of `base`, and return the mount point.

        `number` identifies the mount within the container. With `is_root`, `base` is a root
        file system, and absolute symlinks are resolved inside it instead of being rejected.
        """
        target = self._root / container_id / str(number)
        await _run_in_thread(lambda: _pin(base, subpath, target, is_root=is_root))
        return target

    async def pin_read_only(
        self, container_id: str, number: int, source: str, *, is_recursive: bool
    ) -> Path:
        """Bind-mount a host path read-only, and return the mount point.

        The path is returned unchanged if it is missing or contains the daemon's own mounts. A bind
        mount would keep those mounts busy, and each new pin would duplicate all earlier pins.
        """

        def pin() -> Path:
            real_source = os.path.realpath(source)
            roots = (self._root.resolve(), self._data_root.resolve())
            if not os.path.exists(source) or any(r.is_relative_to(real_source) for r in roots):
                return Path(source)
            target = self._root / container_id / str(number)
            _pin_read_only(source, target, is_recursive=is_recursive)
            return target

        return await _run_in_thread(pin)

    async def create_mount_point(self, container_id: str, number: int) -> Path:
        """Return a new empty directory to use as a mount point."""
        target = self._root / container_id / str(number)
        await _run_in_thread(lambda: _recreate_mount_point(target, is_file=False))
        return target

    async def release(self, container_id: str) -> None:
        """Unmount and delete all of a container's pinned paths, if any."""
        directory = self._root / container_id
        if directory.exists():  # most containers have none, and need no thread
            await _run_in_thread(lambda: _release(directory))

    async def list_ids(self) -> set[str]:
        """Return the containers that have pinned paths."""
        try:
            return set(await asyncio.to_thread(os.listdir, self._root))
        except FileNotFoundError:
            return set()


async def _run_in_thread(work: Callable[[], T]) -> T:
    """Run `work` in a thread. Cancellation waits for it, so no mount can race with `release`."""
    try:
        return await finish_in_thread(work)
    except OSError as error:
        raise Internal(f"mount {error.filename}: {error.strerror}") from error


def _pin(base: Path, subpath: str, target: Path, *, is_root: bool) -> None:
    descriptor = _open(base, subpath, is_root=is_root)
    try:
        is_file = not stat.S_ISDIR(os.fstat(descriptor).st_mode)
        _recreate_mount_point(target, is_file=is_file)
        # The magic link in /proc/self/fd refers to the open file, even after a rename.
        linux.mount(f"/proc/self/fd/{descriptor}", target, "", linux.MS_BIND, "")
    finally:
        os.close(descriptor)


def _pin_read_only(source: str, target: Path, *, is_recursive: bool) -> None:
    """Clone a mount as a read-only slave, so unmounting it does not affect host submounts."""
    flags = linux.OPEN_TREE_CLONE | os.O_CLOEXEC | (linux.AT_RECURSIVE if is_recursive else 0)
    tree = linux.open_tree(linux.AT_FDCWD, source, flags)
    try:
        _recreate_mount_point(target, is_file=not stat.S_ISDIR(os.fstat(tree).st_mode))
        try:
            linux.mount_setattr(tree, linux.MOUNT_ATTR_RDONLY, linux.MS_SLAVE)
        except OSError as error:
            if error.errno != errno.ENOSYS:
                raise
            linux.move_mount(tree, str(target))
            _remount_read_only(target.resolve())
        else:
            linux.move_mount(tree, str(target))
    finally:
        os.close(tree)


def _remount_read_only(target: Path) -> None:
    """Remount each mount in a tree read-only, since Linux before 5.12 lacks mount_setattr(2)."""
    linux.mount(None, target, None, linux.MS_SLAVE | linux.MS_REC, None)
    for path in list_mount_points(target):
        flags = os.statvfs(path).f_flag & _KEPT_FLAGS | linux.MS_RDONLY
        linux.mount(None, path, None, linux.MS_REMOUNT | linux.MS_BIND | flags, None)


def _open(base: Path, subpath: str, *, is_root: bool) -> int:
    base_fd = os.open(base, _DIRECTORY_FLAGS)
    try:
        return (open_in_root if is_root else open_beneath)(base_fd, subpath, os.O_PATH)
    except (FileNotFoundError, NotADirectoryError) as error:
        raise NotFound(f"cannot access path {base / subpath}: no such file or directory") from error
    except OSError as error:
        reason = "path escapes from the volume" if error.errno == errno.EXDEV else error.strerror
        raise InvalidArgument(f"cannot access path {base / subpath}: {reason}") from error
    except ValueError as error:
        raise InvalidArgument(f"cannot access path {base / subpath}: {error}") from error
    finally:
        os.close(base_fd)


def _recreate_mount_point(target: Path, *, is_file: bool) -> None:
    target.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    _remove_mount_point(target)
    if is_file:
        target.touch(mode=0o600)
    else:
        target.mkdir(mode=0o700)


def _remove_mount_point(target: Path) -> None:
    unmount_all(target)
    try:
        target.rmdir()
    except NotADirectoryError:
        target.unlink()
    except FileNotFoundError:
        pass


def _release(directory: Path) -> None:
    try:
        targets = list(directory.iterdir())
    except FileNotFoundError:
        return
    for target in sorted(targets, key=lambda path: int(path.name), reverse=True):
        _remove_mount_point(target)
    directory.rmdir()
