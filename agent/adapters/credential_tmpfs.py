"""Store the leases and identity tokens of all tasks in one tmpfs.

It is separate from each task's own tmpfs, because a lease must be kept until it has been revoked.
It is mounted only while it has entries.
"""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Final, TypeVar

from agent.adapters.task_tmpfs import run_in_thread
from engine.adapters.mounts import mount_private_tmpfs
from engine.adapters.volume_mount import is_mounted, unmount_all
from skep.process.atomic_files import replace_file

T = TypeVar("T")

_TEMPORARY_NAME: Final = ".new"


class TmpfsCredentialFiles:
    """Implements `CredentialFiles` at `<exec root>/credentials`."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._lock = asyncio.Lock()

    async def write(self, path: str, content: bytes) -> None:
        """Replace a file."""
        await self._run(lambda: self._write(self._root / path, content))

    async def read(self, path: str) -> bytes | None:
        """Return a file's content."""
        file = self._root / path
        return await self._run(lambda: file.read_bytes() if file.exists() else None)

    async def remove(self, entry: str) -> None:
        """Delete an entry."""
        await self._run(lambda: self._remove(self._root / entry))

    async def list_entries(self) -> list[str]:
        """Return the names of all entries."""
        return await self._run(self._list_entries)

    def locate(self, entry: str) -> str:
        """Return an entry's path on the host."""
        return str(self._root / entry)

    async def _run(self, work: Callable[[], T]) -> T:
        async with self._lock:
            return await run_in_thread(work)

    def _write(self, file: Path, content: bytes) -> None:
        if not is_mounted(self._root):
            self._root.mkdir(mode=0o700, parents=True, exist_ok=True)
            mount_private_tmpfs(self._root)
        is_shared = file.parent != self._root
        if is_shared:
            file.parent.mkdir(exist_ok=True)
            file.parent.chmod(0o755)
        mode = 0o444 if is_shared else 0o600
        replace_file(file, content, mode, temporary=self._root / _TEMPORARY_NAME)

    def _remove(self, entry: Path) -> None:
        if entry.is_dir():
            shutil.rmtree(entry)
        else:
            entry.unlink(missing_ok=True)
        if self._root.exists() and not self._list_entries():
            unmount_all(self._root)
            self._root.rmdir()

    def _list_entries(self) -> list[str]:
        names = os.listdir(self._root) if self._root.exists() else []
        return [name for name in names if name != _TEMPORARY_NAME]
