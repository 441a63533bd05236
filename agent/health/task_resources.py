"""Find running tasks that lack resources: a full volume, or a process killed for lack of memory."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, TypeAlias

from agent.executor.core.task_to_container import LABEL_PREFIX
from agent.health.disks import read_space
from agent.host.core.disk_space import DiskSpace, SpaceLevel, classify_space
from engine.adapters.openat2 import open_in_root
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from skep.api.types.monitoring.node_health import NodeProblem, TaskFault, TaskProblem
from skep.process.times import HOUR_NS

_MountKey: TypeAlias = tuple[str, str]
"""A task's id, and the target of one of its mounts."""

_OOM_WARNING_NS: Final = HOUR_NS
_READ_TIMEOUT_S: Final = 2.0
_FAULTS: Final = {SpaceLevel.FULL: TaskFault.VOLUME_FULL, SpaceLevel.LOW: TaskFault.VOLUME_LOW}
_LEVELS: Final[Mapping[str, SpaceLevel]] = {fault: level for level, fault in _FAULTS.items()}


class TaskResourceMonitor:
    """Checks the tasks' writable mounts, except those on the disk of `data_root`."""

    def __init__(self, env: ContainersEnv, data_root: Path) -> None:
        self._env = env
        self._data_root = data_root
        self._shortages: dict[_MountKey, TaskProblem] = {}
        self._kills: list[TaskProblem] = []
        self._reading: asyncio.Future[dict[_MountKey, DiskSpace]] | None = None

    def list_problems(self) -> list[TaskProblem]:
        """Return the problems that the last check found."""
        return [*self._shortages.values(), *self._kills]

    async def check(self) -> list[NodeProblem]:
        """Update the tasks' problems. Return a warning if a file system does not answer."""
        records = {
            task_id: record
            for record in self._env.store.all()
            if record.state.has_process
            and (task_id := (record.config.Labels or {}).get(f"{LABEL_PREFIX}task.id"))
        }
        self._kills = [*self._iter_kills(records)]
        # A lost file server blocks the thread, so no second thread is started before it returns.
        if self._reading is None:
            mounts = {id_: (r.state.pid, _list_targets(r)) for id_, r in records.items()}
            self._reading = asyncio.ensure_future(
                asyncio.to_thread(_read_spaces, mounts, self._data_root)
            )
        reading = self._reading
        await asyncio.wait([reading], timeout=_READ_TIMEOUT_S)
        if not reading.done():
            message = "the file system of a task's mount does not answer: check its file server"
            return [NodeProblem(reason="check-failed", message=message, is_error=False)]
        if self._reading is reading:
            self._reading = None
        self._shortages = {
            key: problem
            for key, space in reading.result().items()
            if (problem := self._classify(key, space))
        }
        return []

    def _iter_kills(self, records: Mapping[str, ContainerRecord]) -> Iterator[TaskProblem]:
        for task_id, record in records.items():
            if record.state.oom_killed:
                killed_ns = self._env.tracker.get_or_create(record.id).oom_killed_ns
                if self._env.clock.now_ns() - killed_ns < _OOM_WARNING_NS:
                    fault = TaskFault.OUT_OF_MEMORY
                    yield TaskProblem(task_id=task_id, fault=fault, since_ns=killed_ns)

    def _classify(self, key: _MountKey, space: DiskSpace) -> TaskProblem | None:
        old = self._shortages.get(key)
        level, is_low_on_inodes = classify_space(
            space, _LEVELS[old.fault] if old else SpaceLevel.FINE
        )
        if not level:
            return None
        if old is not None and old.fault == _FAULTS[level]:
            return old
        return TaskProblem(
            task_id=key[0],
            fault=_FAULTS[level],
            since_ns=self._env.clock.now_ns(),
            target=key[1],
            size_bytes=space.total_bytes,
            is_low_on_inodes=is_low_on_inodes,
        )


def _list_targets(record: ContainerRecord) -> list[str]:
    return [m.destination for m in record.mounts if not (m.hidden or m.read_only)]


def _read_spaces(
    mounts: Mapping[str, tuple[int, Sequence[str]]], data_root: Path
) -> dict[_MountKey, DiskSpace]:
    """Read the space of mounts, given each task's process id and targets."""
    # The node reports that disk itself.
    data_device = data_root.stat().st_dev
    spaces = {}
    for task_id, (pid, targets) in mounts.items():
        for target in targets:
            with suppress(OSError):  # the process has just exited
                if (space := _read_mount(pid, target, data_device)) is not None:
                    spaces[task_id, target] = space
    return spaces


def _read_mount(pid: int, target: str, skipped_device: int) -> DiskSpace | None:
    """Read a directory as the container sees it, so that its links cannot lead to the host."""
    root = os.open(f"/proc/{pid}/root", os.O_PATH | os.O_DIRECTORY)
    try:
        directory = open_in_root(root, target, os.O_PATH | os.O_DIRECTORY)
    finally:
        os.close(root)
    try:
        return None if os.fstat(directory).st_dev == skipped_device else read_space(directory)
    finally:
        os.close(directory)
