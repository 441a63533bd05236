"""Store the secrets and configs of each task in a tmpfs of its own."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TypeVar

from agent.core.task_files import TaskFile, TaskFileMount
from api.errors import Internal
from engine.adapters.volume_mount import is_mounted, unmount_all
from engine.core.runtime.id_maps import IdMaps
from process.linux import MS_NODEV, MS_NOSUID, mount
from process.tasks import finish_in_thread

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

    async def write(self, task_id: str, files: Sequence[TaskFile]) -> list[TaskFileMount]:
        """Write a task's files."""
        return await _run_in_thread(lambda: self._write_files(task_id, files)) if files else []

    async def remove(self, task_id: str) -> None:
        """Remove a task's files."""
        await _run_in_thread(lambda: self._remove(task_id))

    async def list_task_ids(self) -> set[str]:
        """Return the ids of the tasks that have a tmpfs."""
        return await _run_in_thread(self._list_task_ids)

    def _write_files(self, task_id: str, files: Sequence[TaskFile]) -> list[TaskFileMount]:
        self._remove(task_id)
        directory = self._root / task_id
        directory.mkdir(mode=0o700, parents=True)
        pages = sum(len(file.content) // _PAGE_BYTES + 1 for file in files) + _SPARE_PAGES
        _mount_tmpfs(directory, f"mode=0700,size={pages * _PAGE_BYTES}")
        try:
            return [self._write_file(directory / str(n), file) for n, file in enumerate(files)]
        except BaseException:
            self._remove(task_id)
            raise

    def _write_file(self, path: Path, file: TaskFile) -> TaskFileMount:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
        with open(descriptor, "wb") as out:
            out.write(file.content)
            owner = (file.uid, file.gid)
            os.fchown(descriptor, *(self._id_maps.to_host(*owner) if self._id_maps else owner))
            os.fchmod(descriptor, file.mode)
        return TaskFileMount(str(path), file.target)

    def _remove(self, task_id: str) -> None:
        directory = self._root / task_id
        unmount_all(directory)
        if directory.exists():
            directory.rmdir()

    def _list_task_ids(self) -> set[str]:
        if not self._root.is_dir():
            return set()
        return {path.name for path in self._root.iterdir() if is_mounted(path)}


def _mount_tmpfs(directory: Path, options: str) -> None:
    """Mount a tmpfs, with `noswap` if the kernel supports it (Linux 6.4 and later)."""
    flags = MS_NOSUID | MS_NODEV
    try:
        mount("tmpfs", directory, "tmpfs", flags, f"{options},noswap")
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        mount("tmpfs", directory, "tmpfs", flags, options)


async def _run_in_thread(work: Callable[[], T]) -> T:
    try:
        return await finish_in_thread(work)
    except OSError as error:
        raise Internal(f"cannot store the files of a task: {error.strerror}") from error
