"""Add mounts to a container's existing mount namespace, for cases the runtime cannot handle.

Source:  open_tree(2), move_mount(2) (Linux 5.2), setns(2).
"""

from __future__ import annotations

import os
import stat
from collections.abc import Mapping
from contextlib import ExitStack

from engine.adapters.mounts import detach, unshare_working_directory
from skep.process import linux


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
    """Mount symbolic links on files in the mount namespace of a process.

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
