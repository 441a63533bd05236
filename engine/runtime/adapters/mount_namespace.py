"""Build a private mount namespace that exposes a container's rootfs and mounts, for `docker cp`.

A short-lived thread calls unshare(2), so the root directory and the mounts of the daemon's other
threads are not affected. Two file descriptors outlive the thread: the namespace descriptor keeps
the mounts alive, and the root directory descriptor lets a worker process chroot into the rootfs.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

from msgspec import Struct

from engine.adapters.mounts import detach, unshare_mounts, unshare_working_directory
from engine.adapters.openat2 import open_in_root
from engine.runtime.ports.archiver import BindMount, RootfsView, RunningRootfs, StoppedRootfs
from skep.process import linux

_NOT_MOUNTED_ERRNOS = frozenset({errno.EINVAL, errno.ENOENT, errno.ENOTDIR})


class ContainerGone(OSError):
    """The container exited before its rootfs was entered."""


class RootfsHandle(Struct, frozen=True):
    """File descriptors that keep a rootfs and its mounts accessible until `close`.

    `userns_fd` refers to the user namespace of a running container, if it has its own.
    """

    root: int
    mntns_fd: int
    userns_fd: int | None = None

    @property
    def inherited(self) -> list[int]:
        """The descriptors that a worker process needs to enter the rootfs."""
        return [self.root] if self.userns_fd is None else [self.root, self.userns_fd]

    def close(self) -> None:
        """Release the mounts."""
        os.close(self.root)
        os.close(self.mntns_fd)
        if self.userns_fd is not None:
            os.close(self.userns_fd)


def open_rootfs(view: RootfsView) -> RootfsHandle:
    """Make the rootfs the calling thread's root directory, and return a handle to it.

    Call this only in a dedicated thread (`run_in_new_thread`), since the change is irreversible.
    Errors:  OSError, ContainerGone.
    """
    proc_fd = os.open("/proc", os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    userns_fd = None
    try:
        if isinstance(view, RunningRootfs):
            userns_fd = _open_namespace(view.pid, "user") if view.ids else None
            _enter_running_rootfs(view)
        else:
            _enter_stopped_rootfs(view)
        mntns_fd = os.open("thread-self/ns/mnt", os.O_RDONLY | os.O_CLOEXEC, dir_fd=proc_fd)
        root_fd = os.open("/", os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
        return RootfsHandle(root_fd, mntns_fd, userns_fd)
    except BaseException:
        if userns_fd is not None:
            os.close(userns_fd)
        raise
    finally:
        os.close(proc_fd)


def _open_namespace(pid: int, kind: str) -> int:
    try:
        return os.open(f"/proc/{pid}/ns/{kind}", os.O_RDONLY | os.O_CLOEXEC)
    except OSError as error:
        raise ContainerGone(errno.ESRCH, "the container is gone") from error


def _enter_running_rootfs(view: RunningRootfs) -> None:
    """Copy a container's mounts into a private namespace, except those in `view.hidden`.

    Mounts from a user namespace are locked in the copy and cannot be unmounted. A hidden mount is
    then overmounted with the directory that the rootfs has at that path.
    """
    device = os.stat(view.root).st_dev
    overmounts = {path: _clone_mount(view.root, path) for path in view.hidden} if view.ids else {}
    mntns_fd = _open_namespace(view.pid, "mnt")
    try:
        linux.unshare(linux.CLONE_FS)
        linux.setns(mntns_fd, linux.CLONE_NEWNS)
    finally:
        os.close(mntns_fd)
    if os.stat("/").st_dev != device:
        # Another process has reused the container's pid.
        raise ContainerGone(errno.ESRCH, "the container is gone")
    unshare_mounts()
    for path, overmount in overmounts.items():
        if overmount is not None:
            linux.move_mount(overmount, path)
            os.close(overmount)
    for path in view.hidden if not overmounts else ():
        try:
            linux.umount2(path, linux.MNT_DETACH | linux.UMOUNT_NOFOLLOW)
        except OSError as error:
            if error.errno not in _NOT_MOUNTED_ERRNOS:
                raise


def _clone_mount(root: Path, path: str) -> int | None:
    """Return a detached mount of a directory in a rootfs, None if it does not exist."""
    base = os.open(root, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        directory = open_in_root(base, path, os.O_PATH | os.O_DIRECTORY)
    except OSError:
        return None
    finally:
        os.close(base)
    try:
        return linux.open_tree(
            directory, "", linux.OPEN_TREE_CLONE | os.O_CLOEXEC | linux.AT_EMPTY_PATH
        )
    except OSError as error:
        error.filename = path
        raise
    finally:
        os.close(directory)


def _enter_stopped_rootfs(view: StoppedRootfs) -> None:
    """Add the mounts to a stopped container's rootfs, and detach the host's mounts."""
    unshare_mounts()
    if not os.path.ismount(view.root):  # pivot_root(2) requires a mount point
        _mount(str(view.root), str(view.root), linux.MS_BIND)
    os.chdir(view.root)
    root = os.open(".", os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        for bind in view.binds:
            _bind_mount(root, bind)
    finally:
        os.close(root)
    if view.read_only:
        _mount(None, ".", linux.MS_REMOUNT | linux.MS_BIND | linux.MS_RDONLY)
    linux.pivot_root(".", ".")
    linux.umount2(".", linux.MNT_DETACH)  # the host's root
    os.chdir("/")


def _bind_mount(root: int, bind: BindMount) -> None:
    """Add one bind mount; skip it if its source or its destination is gone."""
    with ExitStack() as descriptors:
        try:
            target = open_in_root(root, bind.destination, os.O_PATH)
            descriptors.callback(os.close, target)
            flags = linux.OPEN_TREE_CLONE | linux.AT_RECURSIVE | os.O_CLOEXEC
            tree = linux.open_tree(linux.AT_FDCWD, bind.source, flags)
            descriptors.callback(os.close, tree)
        except (FileNotFoundError, NotADirectoryError):
            return
        if stat.S_ISDIR(os.fstat(tree).st_mode) != stat.S_ISDIR(os.fstat(target).st_mode):
            return
        linux.move_mount(tree, f"/proc/self/fd/{target}", linux.MOVE_MOUNT_T_SYMLINKS)
        if bind.read_only:  # remount by fd: the mount may now hide a symlink in its own path
            _mount(
                None, f"/proc/self/fd/{tree}", linux.MS_REMOUNT | linux.MS_BIND | linux.MS_RDONLY
            )


def _mount(source: str | None, target: str, flags: int) -> None:
    linux.mount(source, target, None, flags, None)


# Add mounts to a container's existing mount namespace, for cases the runtime cannot handle.
#
# Source:  open_tree(2), move_mount(2) (Linux 5.2), setns(2).


def remount_socket(pid: int, source: str, destination: str, *, read_only: bool) -> None:
    """Mount the host's socket `source` at `destination` in the mount namespace of a process.

    The calling thread stays in that namespace, so it must not be reused.
    Errors:  OSError.
    """
    source_info = os.stat(source)
    with ExitStack() as descriptors:
        mount_fd = linux.open_tree(linux.AT_FDCWD, source, linux.OPEN_TREE_CLONE | os.O_CLOEXEC)
        descriptors.callback(os.close, mount_fd)
        _enter_container(pid, descriptors)
        destination_info = os.stat(destination)
        if os.path.samestat(destination_info, source_info):
            return
        # The kernel cannot mount over a deleted file, so unmount the stale socket first.
        if stat.S_ISSOCK(destination_info.st_mode):
            detach(destination)
        linux.move_mount(mount_fd, destination, linux.MOVE_MOUNT_T_SYMLINKS)
        linux.mount("", destination, "", linux.MS_PRIVATE, "")
        if read_only:
            linux.mount("", destination, "", linux.MS_REMOUNT | linux.MS_BIND | linux.MS_RDONLY, "")


def mount_links(pid: int, links: Mapping[str, str]) -> None:
    """Mount symbolic links over files in the mount namespace of a process.

    `links` maps each file to a link on the host. The link itself is mounted, so it is resolved in
    the container. The calling thread stays in that namespace, so it must not be reused.
    Errors:  OSError.
    """
    flags = linux.OPEN_TREE_CLONE | linux.AT_SYMLINK_NOFOLLOW | os.O_CLOEXEC
    with ExitStack() as descriptors:
        mount_fds = {}
        for destination, link in links.items():
            mount_fds[destination] = linux.open_tree(linux.AT_FDCWD, link, flags)
            descriptors.callback(os.close, mount_fds[destination])
        _enter_container(pid, descriptors)
        for destination, mount_fd in mount_fds.items():
            linux.move_mount(mount_fd, destination, linux.MOVE_MOUNT_T_SYMLINKS)


def _enter_container(pid: int, descriptors: ExitStack) -> None:
    """Enter a process's mount namespace and chroot to its root, so symlinks cannot escape."""
    namespace = os.open(f"/proc/{pid}/ns/mnt", os.O_RDONLY | os.O_CLOEXEC)
    descriptors.callback(os.close, namespace)
    root = os.open(f"/proc/{pid}/root", os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    descriptors.callback(os.close, root)
    unshare_working_directory()
    linux.setns(namespace, linux.CLONE_NEWNS)
    os.fchdir(root)
    os.chroot(".")
