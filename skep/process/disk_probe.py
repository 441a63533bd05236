"""Test that disks work with a small synced write, and define the deadline of that write."""

from __future__ import annotations

import asyncio
import errno
import fcntl
import mmap
import os
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryFile
from typing import Final

PROBE_INTERVAL_S: Final = 2.0
PROBE_TIMEOUT_S: Final = 8.0
"""A disk that completes no write for this long is hung. Any faster disk is only slow."""
NO_SPACE_ERRNOS: Final = frozenset({errno.ENOSPC, errno.EDQUOT})
PROCESS_ERRNOS: Final = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOMEM})
"""Errors of a process that has run out of resources. They say nothing about a disk."""

_SECTOR_BYTES: Final = 512
_SPACE_BYTES: Final = 1 << 20
_SPACE_INODES: Final = 32  # a container needs about as many


class ProbeFile:
    """An unnamed file of one sector, which is created by the first write."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._resources = ExitStack()
        self._fd: int | None = None

    def write(self) -> None:
        """Overwrite the sector, and sync it. Errors: OSError.

        A write in place does not wait for the journal, and so not for other files' data.
        """
        if self._fd is None:
            self._fd = self._open()
        self._sector[:] = os.urandom(_SECTOR_BYTES)  # some file systems skip unchanged data
        try:
            os.pwrite(self._fd, self._sector, 0)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            fcntl.fcntl(self._fd, fcntl.F_SETFL, 0)  # the disk has larger sectors
            os.pwrite(self._fd, self._sector, 0)
        os.fdatasync(self._fd)

    def close(self) -> None:
        """Close the file. A later write opens a new one."""
        self._fd = None
        with suppress(OSError):
            self._resources.close()

    def _open(self) -> int:
        with ExitStack() as stack:
            fd = stack.enter_context(TemporaryFile(dir=self._directory)).fileno()
            self._sector = stack.enter_context(mmap.mmap(-1, _SECTOR_BYTES))  # aligned memory
            self._resources = stack.pop_all()
        # The page cache would write a whole page.
        with suppress(OSError):  # not every file system has direct I/O
            fcntl.fcntl(fd, fcntl.F_SETFL, os.O_DIRECT)
        return fd


class DiskProbe:
    """Writes to unnamed files, one on each file system of some directories.

    It has its own thread, so that a busy thread pool does not look like a hung disk.
    `directory` is the directory of the current or last write.
    """

    def __init__(self, directories: Sequence[Path]) -> None:
        self.directory = directories[0]
        self._directories = directories
        self._files: dict[int, ProbeFile] = {}  # by device
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="disk-probe")

    async def write(self, *, needs_space: bool) -> None:
        """Overwrite one sector. With `needs_space`, or if a disk looks full, write new files.

        Errors:  OSError.
        """
        await asyncio.get_running_loop().run_in_executor(self._thread, self._write, needs_space)

    async def close(self) -> None:
        """Close the files. A later write opens new ones."""
        await asyncio.get_running_loop().run_in_executor(self._thread, self._close)

    def _write(self, needs_space: bool) -> None:
        devices = set()
        for directory in self._directories:
            self.directory, must_fit = directory, needs_space
            try:
                if (device := directory.stat().st_dev) not in devices:
                    devices.add(device)
                    if must_fit := needs_space or _looks_full(directory):
                        _write_new_files(directory)
                    else:
                        if device not in self._files:
                            self._files[device] = ProbeFile(directory)
                        self._files[device].write()
            except FileNotFoundError:
                continue  # the directory is created on first use
            except OSError as error:
                if must_fit or error.errno not in NO_SPACE_ERRNOS:
                    self._close()
                    raise

    def _close(self) -> None:
        while self._files:
            self._files.popitem()[1].close()


def _looks_full(directory: Path) -> bool:
    """Return whether the counters show no room. Only a write decides, since some are estimates."""
    space = os.statvfs(directory)
    has_no_bytes = bool(space.f_blocks) and space.f_bfree * space.f_frsize < _SPACE_BYTES
    return has_no_bytes or (bool(space.f_files) and space.f_ffree < _SPACE_INODES)


def _write_new_files(directory: Path) -> None:
    with ExitStack() as stack:
        *_, file = (stack.enter_context(TemporaryFile(dir=directory)) for _ in range(_SPACE_INODES))
        file.write(bytes(_SPACE_BYTES))
        file.flush()
        os.fsync(file.fileno())
