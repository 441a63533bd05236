"""Rotate log files on disk: rename `X` to `X.1`, `X.1` to `X.2` and so on, then prune and compress.

To reopen its log, the container's monitor (conmon) opens or creates `X.tmp` and renames it to `X`.
The rotator creates `X.tmp` before it renames `X`, for two reasons: the monitor then cannot crash on
a full disk, and a leftover `X.tmp` identifies an interrupted rotation.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

from engine.logs.adapters.log_segments import compress, list_rotated_files, shift_files
from engine.logs.adapters.log_watch import LogWriteWatcher
from skep.api.errors import Internal

T = TypeVar("T")

_THREADS = 2
_LOG_MODE = 0o640


class DiskLogRotator:
    """Implements `LogRotator`; readers that hold `rename_lock` see a consistent set of files."""

    def __init__(self, rename_lock: threading.Lock) -> None:
        self._rename_lock = rename_lock
        self._write_watcher = LogWriteWatcher()
        self._fast_executor = ThreadPoolExecutor(_THREADS, thread_name_prefix="log-size")
        self._slow_executor = ThreadPoolExecutor(_THREADS, thread_name_prefix="log-fold")

    def watch_next_write(self, path: Path) -> asyncio.Future[None]:
        """Return a future that completes at the next write to the log."""
        return self._write_watcher.watch_next_write(path)

    async def size(self, path: Path) -> int:
        """Return the size of the current log file in bytes, or 0 if it does not exist."""
        return await _run_in_executor(self._fast_executor, lambda: _get_size(path))

    async def rotate(self, path: Path) -> None:
        """Renumber the rotated files, and rename `X` to `X.1`. Errors: Internal."""
        await _run_in_executor(self._fast_executor, lambda: self._rotate(path))

    async def is_reopen_pending(self, path: Path) -> bool:
        """Return whether a log was rotated and its monitor has not yet opened a new file."""
        return await _run_in_executor(self._fast_executor, lambda: _is_reopen_pending(path))

    async def prune(self, path: Path, keep: int, *, compress: bool) -> None:
        """Keep only the newest `keep` rotated files, optionally compressed. Errors: Internal."""
        await _run_in_executor(
            self._slow_executor, lambda: self._prune(path, keep, should_compress=compress)
        )

    async def finish(self, path: Path, max_files: int) -> None:
        """Complete a rotation that the monitor's exit interrupted. Errors: Internal."""
        await _run_in_executor(self._slow_executor, lambda: self._finish(path, max_files))

    def close(self) -> None:
        """Close the inotify watches and stop the threads."""
        self._write_watcher.close()
        for executor in (self._fast_executor, self._slow_executor):
            executor.shutdown(wait=False, cancel_futures=True)

    def _rotate(self, path: Path) -> None:
        with self._rename_lock:
            os.close(
                os.open(_temporary_path(path), os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, _LOG_MODE)
            )
            shift_files(path)

    def _prune(self, path: Path, keep: int, *, should_compress: bool) -> None:
        if path.exists():
            _temporary_path(path).unlink(missing_ok=True)
        remaining = self._delete_oldest(path, keep)
        for file in remaining if should_compress else ():
            if file.suffix != ".gz":
                compress(file, self._rename_lock)

    def _finish(self, path: Path, max_files: int) -> None:
        with self._rename_lock:
            # Rename `X.tmp` to `X` in the monitor's place. Skip this if `max_files` is 1, since
            # the empty file would then be kept and the real log deleted.
            if max_files > 1 and _is_reopen_pending(path):
                _temporary_path(path).rename(path)
        for temporary in path.parent.glob(f"{path.name}*.tmp"):
            temporary.unlink(missing_ok=True)
        self._delete_oldest(path, max_files - 1 if path.exists() else max_files)

    def _delete_oldest(self, path: Path, keep: int) -> list[Path]:
        """Delete all but the newest `keep` rotated files, and return the remaining files."""
        with self._rename_lock:
            rotated = list_rotated_files(path)
            ordered = [rotated[number] for number in sorted(rotated)]
            for file in ordered[keep:]:
                file.unlink(missing_ok=True)
        return ordered[:keep]


async def _run_in_executor(executor: ThreadPoolExecutor, work: Callable[[], T]) -> T:
    try:
        return await asyncio.get_running_loop().run_in_executor(executor, work)
    except OSError as error:
        raise Internal(f"log {error.filename}: {error.strerror}") from error


def _temporary_path(path: Path) -> Path:
    return path.with_name(f"{path.name}.tmp")


def _is_reopen_pending(path: Path) -> bool:
    return _temporary_path(path).exists() and not path.exists()


def _get_size(path: Path) -> int:
    with contextlib.suppress(FileNotFoundError):
        return path.stat().st_size
    return 0
