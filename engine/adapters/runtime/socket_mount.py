"""Replace a bind-mounted socket inside a running container.

Source:  open_tree(2), move_mount(2) (Linux 5.2), setns(2).
"""

from __future__ import annotations

import ctypes
import os
import stat
from contextlib import ExitStack

from engine.adapters.mounts import CLONE_NEWNS, detach, mount, own_working_directory

_OPEN_TREE, _MOVE_MOUNT = 428, 429  # the same on every architecture
_AT_FDCWD = -100
_OPEN_TREE_CLONE = 0x1
_MOVE_MOUNT_F_EMPTY_PATH, _MOVE_MOUNT_T_SYMLINKS = 0x4, 0x10
_MS_RDONLY, _MS_REMOUNT, _MS_BIND, _MS_PRIVATE = 0x1, 0x20, 0x1000, 0x40000

_libc = ctypes.CDLL(None, use_errno=True)


def remount_socket(pid: int, source: str, destination: str, *, read_only: bool) -> None:
    """Mount the host's socket `source` at `destination` in the mount namespace of a process.

    The calling thread stays in that namespace, so it must end afterwards.
    Errors:  OSError.
    """
    wanted = os.stat(source)
    with ExitStack() as descriptors:
        flags = _OPEN_TREE_CLONE | os.O_CLOEXEC
        tree = _check(_libc.syscall(_OPEN_TREE, _AT_FDCWD, os.fsencode(source), flags), source)
        descriptors.callback(os.close, tree)
        _enter_container(pid, descriptors)
        present = os.stat(destination)
        if os.path.samestat(present, wanted):
            return
        # The kernel mounts nothing on top of a deleted file.
        if stat.S_ISSOCK(present.st_mode):
            detach(destination)
        flags = _MOVE_MOUNT_F_EMPTY_PATH | _MOVE_MOUNT_T_SYMLINKS
        target = os.fsencode(destination)
        _check(_libc.syscall(_MOVE_MOUNT, tree, b"", _AT_FDCWD, target, flags), destination)
        mount("", destination, "", _MS_PRIVATE, "")
        if read_only:
            mount("", destination, "", _MS_REMOUNT | _MS_BIND | _MS_RDONLY, "")


def _enter_container(pid: int, descriptors: ExitStack) -> None:
    """Move the thread into a process's mount namespace and root, which no link can leave."""
    namespace = os.open(f"/proc/{pid}/ns/mnt", os.O_RDONLY | os.O_CLOEXEC)
    descriptors.callback(os.close, namespace)
    root = os.open(f"/proc/{pid}/root", os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    descriptors.callback(os.close, root)
    own_working_directory()
    _check(_libc.setns(namespace, CLONE_NEWNS), "setns")
    os.fchdir(root)
    os.chroot(".")


def _check(result: int, subject: str) -> int:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number), subject)
    return result
