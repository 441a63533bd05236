"""Test that disks work with a small synced write, and define the deadline of that write."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Final

PROBE_INTERVAL_S: Final = 2.0
PROBE_TIMEOUT_S: Final = 8.0
"""A disk that completes no write for this long is hung. Any faster disk is only slow."""
NO_SPACE_ERRNOS: Final = frozenset({errno.ENOSPC, errno.EDQUOT})

_BLOCK_BYTES: Final = 4096
_SPACE_BYTES: Final = 1 << 20
_SPACE_INODES: Final = 32  # a container needs about as many


class DiskProbe:
    """Writes to unnamed files, one on each file system of some directories.

    It has its own thread, so that a busy thread pool does not look like a hung disk.
    `directory` is the directory of the current or last write.
    """

    def __init__(self, directories: Sequence[Path]) -> None:
        self.directory = directories[0]
        self._directories = directories
        self._files: dict[int, IO[bytes]] = {}  # by device
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="disk-probe")

    async def write(self, *, needs_space: bool) -> None:
        """Overwrite one block. With `needs_space`, or if a disk looks full, write new files.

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
                        self._overwrite_block(directory, device)
            except FileNotFoundError:
                continue  # the directory is created on first use
            except OSError as error:
                if must_fit or error.errno not in NO_SPACE_ERRNOS:
                    self._close()
                    raise

    def _overwrite_block(self, directory: Path, device: int) -> None:
        """Write in place, so that the sync does not wait for the journal, and other files' data."""
        if device not in self._files:
            self._files[device] = TemporaryFile(dir=directory)  # noqa: SIM115 - `close` closes it
        fd = self._files[device].fileno()
        os.pwrite(fd, os.urandom(_BLOCK_BYTES), 0)  # some file systems skip unchanged blocks
        os.fdatasync(fd)

    def _close(self) -> None:
        while self._files:
            with suppress(OSError):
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
