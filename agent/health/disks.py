"""Watch the free space of the file systems that the node writes to."""

from __future__ import annotations

import asyncio
import os
import stat
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Never

import structlog

from agent.host.core.disk_space import (
    Consumer,
    DiskPurpose,
    DiskSpace,
    SpaceLevel,
    classify_space,
    describe_space,
    find_largest,
)
from skep.api.data_root import STATE_BACKUPS_DIRECTORY
from skep.api.types.monitoring.node_health import NodeProblem
from skep.process.clock import Clock, wait_for_poll

log = structlog.get_logger(__name__)

_CHECK_INTERVAL_S: Final = 3.0
_MEASURE_INTERVAL_S: Final = 600.0
_MAX_FILES_PER_DIRECTORY: Final = 50_000
_BLOCK_BYTES: Final = 512
_CONSUMER_BY_DIRECTORY: Final = {
    "containers": Consumer.LOGS,
    "kept-logs": Consumer.LOGS,
    "roots": Consumer.CONTAINERS,
    "layers": Consumer.IMAGES,
    "images": Consumer.IMAGES,
    "volumes": Consumer.VOLUMES,
    "build": Consumer.BUILD_CACHE,
    "swarm": Consumer.SWARM,
    STATE_BACKUPS_DIRECTORY: Consumer.SWARM,
    "audit": Consumer.AUDIT,
}


@dataclass(slots=True)
class _Disk:
    """A file system, identified by the path of the first Skep directory found on it."""

    path: Path
    device: int
    space: DiskSpace
    purposes: list[DiskPurpose] = field(default_factory=list)
    level: SpaceLevel = SpaceLevel.FINE
    is_low_on_inodes: bool = False
    largest_consumer: Consumer | None = None
    measured_s: float | None = None


def read_space(path: Path | int) -> DiskSpace:
    """Return the size and the free space of a path's file system. Errors: OSError."""
    usage = os.statvfs(path)
    return DiskSpace(
        # Exclude the blocks reserved for root, which most containers cannot use.
        (usage.f_blocks - usage.f_bfree + usage.f_bavail) * usage.f_frsize,
        usage.f_bavail * usage.f_frsize,
        usage.f_files,
        usage.f_favail,
    )


class DiskSpaceMonitor:
    """Checks the data root, the exec root and the manager's directory."""

    def __init__(
        self,
        data_root: Path,
        exec_root: Path,
        is_manager: Callable[[], bool],
        clock: Clock,
        read: Callable[[Path], DiskSpace] = read_space,
    ) -> None:
        self._data_root = data_root
        self._exec_root = exec_root
        self._is_manager = is_manager
        self._clock = clock
        self._read = read
        self._disks: dict[int, _Disk] = {}

    def list_problems(self) -> list[NodeProblem]:
        """Return a problem for each file system that was low or full at the last check."""
        return [
            describe_space(
                str(disk.path),
                disk.level,
                disk.purposes,
                disk.largest_consumer,
                is_low_on_inodes=disk.is_low_on_inodes,
            )
            for disk in self._disks.values()
            if disk.level
        ]

    def get_data_space(self) -> DiskSpace | None:
        """Return the data root's space at the last check; None if it could not be read."""
        return next((d.space for d in self._disks.values() if DiskPurpose.DATA in d.purposes), None)

    async def run(self) -> Never:
        """Check the disks until cancelled."""
        while True:
            await self.check()
            await wait_for_poll(self._clock, _CHECK_INTERVAL_S)

    async def check(self) -> None:
        """Read the free space. If it is low, find the largest consumer, which can take seconds."""
        directories = {DiskPurpose.DATA: self._data_root, DiskPurpose.RUNTIME: self._exec_root}
        if self._is_manager():
            directories[DiskPurpose.RAFT] = self._data_root / "swarm"
        disks = await asyncio.to_thread(_read_disks, directories, self._read)
        for device, disk in disks.items():
            old = self._disks.get(device, disk)
            old_state = old.level, old.is_low_on_inodes
            disk.level, disk.is_low_on_inodes = classify_space(disk.space, old.level)
            if (disk.level, disk.is_low_on_inodes) == old_state:
                disk.largest_consumer, disk.measured_s = old.largest_consumer, old.measured_s
            else:
                log.warning(
                    "disk.level_changed", path=str(disk.path), space=disk.level.name.lower()
                )
        self._disks = disks
        for disk in disks.values():
            now_s = self._clock.now_s()
            if disk.level and (
                disk.measured_s is None or now_s > disk.measured_s + _MEASURE_INTERVAL_S
            ):
                disk.measured_s = now_s
                disk.largest_consumer = await asyncio.to_thread(
                    _find_largest_consumer, self._data_root, disk
                )


def _read_disks(
    directories: Mapping[DiskPurpose, Path], read: Callable[[Path], DiskSpace]
) -> dict[int, _Disk]:
    disks: dict[int, _Disk] = {}
    for purpose, path in directories.items():
        with suppress(OSError):  # disk errors are reported by another check
            device, space = path.stat().st_dev, read(path)
            disks.setdefault(device, _Disk(path, device, space)).purposes.append(purpose)
    return disks


def _find_largest_consumer(data_root: Path, disk: _Disk) -> Consumer | None:
    usage_by_consumer = dict.fromkeys(_CONSUMER_BY_DIRECTORY.values(), 0)
    is_complete = True
    for name, consumer in _CONSUMER_BY_DIRECTORY.items():
        size_bytes, file_count = _measure_tree(data_root / name, disk.device)
        usage_by_consumer[consumer] += file_count if disk.is_low_on_inodes else size_bytes
        is_complete &= file_count < _MAX_FILES_PER_DIRECTORY
    space = disk.space
    used_bytes = space.total_bytes - space.free_bytes
    used = space.total_inodes - space.free_inodes if disk.is_low_on_inodes else used_bytes
    return find_largest(usage_by_consumer, used, is_complete=is_complete)


def _measure_tree(root: Path, device: int) -> tuple[int, int]:
    """Return a tree's size in bytes and its file count on one device; stop at the file limit."""
    size_bytes = file_count = 0
    pending = [str(root)]
    while pending:
        with suppress(OSError), os.scandir(pending.pop()) as entries:
            for entry in entries:
                status = entry.stat(follow_symlinks=False)
                if status.st_dev == device:
                    size_bytes += status.st_blocks * _BLOCK_BYTES
                    file_count += 1
                    if file_count >= _MAX_FILES_PER_DIRECTORY:
                        return size_bytes, file_count
                    if stat.S_ISDIR(status.st_mode):
                        pending.append(entry.path)
    return size_bytes, file_count
