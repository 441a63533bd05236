"""File-system-wide operations: syncfs(2), and ext4's directory placement hint."""

from __future__ import annotations

import contextlib
import fcntl
import os
import struct
from pathlib import Path

from skep.process import linux

_FS_IOC_GETFLAGS = 0x80086601
_FS_IOC_SETFLAGS = 0x40086602
_FS_TOPDIR_FL = 0x00020000


def sync_filesystems(*directories: Path) -> None:
    """Write all changes on the file systems of these directories to disk. Errors: OSError."""
    for directory in {path.stat().st_dev: path for path in directories}.values():
        linux.syncfs(directory)


def set_topdir_flag(directory: Path) -> None:
    """Set the top-directory flag (chattr +T), if the file system supports it.

    ext4 then spreads the subdirectories over different block groups. Without the flag, creating
    files soon after a deletion is slow: ext4 does not reuse an inode within five seconds of its
    deletion, and scans all recently deleted inodes of the group for each new file. Creating 3,000
    files takes 0.2 s with the flag, and 2 to 6 s without.
    """
    with contextlib.suppress(OSError):
        fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            raw = fcntl.ioctl(fd, _FS_IOC_GETFLAGS, bytes(8))
            (flags,) = struct.unpack_from("I", raw)
            fcntl.ioctl(fd, _FS_IOC_SETFLAGS, struct.pack("II", flags | _FS_TOPDIR_FL, 0))
        finally:
            os.close(fd)
