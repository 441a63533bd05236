"""Store tasks' secrets, configs, secret leases and identity tokens in tmpfs mounts.

A task's files are "switchable" if they can be replaced atomically while the task runs. Each
replacement is a new generation; see `switched_directory`.
"""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, TypeVar

from agent.executor.core.task_files import TaskFile, TaskFileMount
from agent.secrets.switched_directory import SwitchedDirectory, write_file
from engine.adapters.mounts import mount_private_tmpfs
from engine.adapters.volume_mount import is_mounted, unmount_all
from engine.core.id_maps import IdMaps
from skep.api.errors import Internal
from skep.process.atomic_files import replace_file
from skep.process.tasks import finish_in_thread

T = TypeVar("T")

_PAGE_BYTES = 4096
# Headroom for directories and file system metadata.
_SPARE_PAGES = 16


class TmpfsTaskFiles:
    """Implements `TaskFiles` under `<exec root>/tasks`.

    With userns-remap, `id_maps` maps each file's UID and GID from the container to the host.
    """

    def __init__(self, root: Path, id_maps: IdMaps | None = None) -> None:
        self._root = root
        self._id_maps = id_maps

    async def write(
        self, task_id: str, files: Sequence[TaskFile], *, is_switchable: bool = False
    ) -> list[TaskFileMount]:
        """Write a task's files."""
        if not files:
            return []
        return await run_in_thread(lambda: self._write_files(task_id, files, is_switchable))

    def locate(
        self, task_id: str, files: Sequence[TaskFile], *, is_switchable: bool = False
    ) -> dict[str, str]:
        """Return the host path of each written file, keyed by mount target."""
        if is_switchable:
            return self._open_directory(task_id).locate(files)
        return {file.target: str(self._root / task_id / str(n)) for n, file in enumerate(files)}

    async def switch(self, task_id: str, files: Sequence[TaskFile]) -> None:
        """Switch a task's files to new content."""
        await run_in_thread(lambda: self._open_directory(task_id).switch(files))

    async def remove_previous(self, task_id: str) -> None:
        """Delete the previous generation of a task's files."""
        await run_in_thread(self._open_directory(task_id).remove_previous)

    async def find_pending_generation(self, task_id: str) -> int | None:
        """Return the current generation if the task has not been notified of it."""
        return await run_in_thread(self._open_directory(task_id).find_pending_generation)

    async def mark_notified(self, task_id: str, generation: int) -> None:
        """Record that a task was notified of a generation."""
        await run_in_thread(lambda: self._open_directory(task_id).mark_notified(generation))

    async def remove(self, task_id: str) -> None:
        """Remove a task's files."""
        await run_in_thread(lambda: self._remove(task_id))

    async def exists(self, task_id: str) -> bool:
        """Return whether a task has a tmpfs."""
        return await run_in_thread((self._root / task_id).is_mount)

    async def list_task_ids(self) -> set[str]:
        """Return the ids of the tasks that have a tmpfs."""
        return await run_in_thread(self._list_task_ids)

    def _open_directory(self, task_id: str) -> SwitchedDirectory:
        return SwitchedDirectory(self._root / task_id, self._id_maps)

    def _write_files(
        self, task_id: str, files: Sequence[TaskFile], is_switchable: bool
    ) -> list[TaskFileMount]:
        self._remove(task_id)
        directory = self._root / task_id
        directory.mkdir(mode=0o700, parents=True)
        pages = sum(len(file.content) // _PAGE_BYTES + 1 for file in files) + _SPARE_PAGES
        # A switchable tmpfs has no size limit, because the size of later versions is unknown.
        # This is safe, since the container cannot write to it.
        mount_private_tmpfs(directory, 0 if is_switchable else pages * _PAGE_BYTES)
        try:
            if is_switchable:
                return self._open_directory(task_id).create(files)
            return [self._write_file(directory / str(n), file) for n, file in enumerate(files)]
        except BaseException:
            self._remove(task_id)
            raise

    def _write_file(self, path: Path, file: TaskFile) -> TaskFileMount:
        write_file(path, file, self._id_maps)
        return TaskFileMount(str(path), file.target)

    def _remove(self, task_id: str) -> None:
        directory = self._root / task_id
        if directory.exists():  # avoids reading the host's large mount table needlessly
            unmount_all(directory)
            directory.rmdir()

    def _list_task_ids(self) -> set[str]:
        if not self._root.is_dir():
            return set()
        return {path.name for path in self._root.iterdir() if path.is_mount()}


async def run_in_thread(work: Callable[[], T]) -> T:
    """Run a blocking tmpfs operation in a thread. Errors: Internal."""
    try:
        return await finish_in_thread(work)
    except OSError as error:
        raise Internal(f"cannot store the files of a task: {error.strerror}") from error


# Store the leases and identity tokens of all tasks in one tmpfs.
#
# This tmpfs is separate from each task's own, because a lease must be kept until it is revoked.
# It is unmounted whenever it becomes empty.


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
        """Delete an entry: a top-level file or directory."""
        await self._run(lambda: self._remove(self._root / entry))

    async def list_entries(self) -> list[str]:
        """Return the names of all top-level files and directories."""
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
        is_in_subdirectory = file.parent != self._root
        if is_in_subdirectory:
            file.parent.mkdir(exist_ok=True)
            file.parent.chmod(0o755)
        mode = 0o444 if is_in_subdirectory else 0o600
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
