"""Mount and unmount the devices of volumes with mount(2) and umount2(2)."""

from __future__ import annotations

import errno
import os
import re
from pathlib import Path

from engine.core.volume import MS_BIND, MountPlan
from skep.process import linux

_PROPAGATION_FLAGS = linux.MS_PRIVATE | linux.MS_SLAVE | linux.MS_SHARED
_PAGE_BYTES = 4096


def mount_device(plan: MountPlan, target: Path) -> None:
    """Mount a volume's device on `target`.

    A read-only bind mount needs a remount, since the kernel ignores `ro` in the initial call.

    Errors:  OSError; nothing is left mounted.
    """
    _mount(plan.device, target, plan.fstype, plan.flags & ~_PROPAGATION_FLAGS, plan.data)
    try:
        if plan.flags & MS_BIND and plan.flags & linux.MS_RDONLY:
            remount_flags = plan.flags & ~_PROPAGATION_FLAGS & ~linux.MS_REC | linux.MS_REMOUNT
            _mount("", target, "", remount_flags, "")
        if plan.flags & _PROPAGATION_FLAGS:
            _mount("", target, "", plan.flags & (_PROPAGATION_FLAGS | linux.MS_REC), "")
    except OSError:
        unmount_all(target)
        raise


def unmount_all(target: Path) -> None:
    """Unmount everything from the directory. Errors: OSError."""
    try:
        while True:
            linux.umount2(target, linux.MNT_DETACH | linux.UMOUNT_NOFOLLOW)
    except OSError as error:
        if error.errno not in {errno.EINVAL, errno.ENOENT}:
            raise


def is_mounted(target: Path) -> bool:
    """Return whether something is mounted on exactly this directory."""
    return target in list_mount_points(target)


def list_mount_points(directory: Path, type_prefix: str = "") -> list[Path]:
    """Return the mount points at and below a directory, whose path must have no symlinks.

    Only file systems whose type starts with `type_prefix` are included.
    """
    with open("/proc/self/mountinfo", encoding="utf-8", errors="surrogateescape") as mountinfo:
        paths = [
            _unescape(line.split(" ", 5)[4]) for line in mountinfo if f" - {type_prefix}" in line
        ]
    return [Path(path) for path in paths if f"{path}/".startswith(f"{directory}/")]


def _mount(device: str, target: Path, fstype: str, flags: int, data: str) -> None:
    if len(os.fsencode(data)) >= _PAGE_BYTES:
        raise OSError(errno.E2BIG, "mount options are longer than a page")
    try:
        linux.mount(device, target, fstype, flags, data or None)
    except OSError as error:
        # Drop the file name: the caller's message names the device and the target.
        raise OSError(error.errno, error.strerror) from error


def _unescape(path: str) -> str:
    """Decode a mountinfo path, in which space, tab, newline and backslash are octal escapes."""
    return re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), path)
