"""A machine's disk and its faults, and the stores that live on it."""

from __future__ import annotations

import asyncio
import math
from collections import deque
from copy import copy
from enum import StrEnum, auto
from pathlib import Path
from random import Random

from manager.raft.storage.interface import LogDamaged, LogFailed, StoredLog, WriteBatch
from skep.api.errors import Internal, NoSpaceLeft, SkepError
from skep.process.notifier import Notifier
from tests.fakes.raft_log import FakeLog
from tests.fakes.task_records import FakeTaskRecords

_MAX_WRITE_S = 0.004
_MAX_SLOW_WRITE_S = 4.0
# The kernel writes dirty pages back within this time.
WRITEBACK_S = 30.0


class DiskState(StrEnum):
    """A full disk fails writes, a dead one also reads, and a hung one blocks both."""

    FINE = auto()
    SLOW = auto()
    FULL = auto()
    DEAD = auto()
    HUNG = auto()


class Disk:
    """Delays or fails reads and writes, according to its state."""

    def __init__(self, random: Random) -> None:
        self.state = DiskState.FINE
        self.last_fault_s = -math.inf
        self.random = random
        self._changed = Notifier()

    def set_state(self, state: DiskState) -> None:
        self.state = state
        self._changed.notify()

    async def read(self) -> None:
        """Wait for a read. Errors: Internal."""
        await self._changed.wait_for(lambda: self.state is not DiskState.HUNG)
        if self.state is DiskState.DEAD:
            self._fail(Internal("Input/output error"))

    async def write(self, *, needs_space: bool = True) -> None:
        """Wait for a write. Errors: Internal, NoSpaceLeft."""
        max_s = _MAX_SLOW_WRITE_S if self.state is DiskState.SLOW else _MAX_WRITE_S
        await asyncio.sleep(max_s * self.random.random())
        await self.read()
        if self.state is DiskState.FULL and needs_space:
            self._fail(NoSpaceLeft("the data root"))

    def _fail(self, error: SkepError) -> None:
        self.last_fault_s = asyncio.get_running_loop().time()
        raise error


class OnDisk:
    """Gives the faults of a disk to some methods of a real adapter, whose files are in memory."""

    def __init__(self, adapter: object, disk: Disk, writes: tuple[str, ...]) -> None:
        self._adapter, self._disk, self._writes = adapter, disk, writes

    def __getattr__(self, name: str):
        attribute = getattr(self._adapter, name)
        if name not in self._writes:
            return attribute

        async def write(*arguments):
            await self._disk.write()
            return await attribute(*arguments)

        return write


class SimulatedLog(FakeLog):
    """Implements `RaftStorage`."""

    def __init__(self, raft_id: int, disk: Disk) -> None:
        super().__init__(raft_id)
        self._disk = disk

    def copy_to(self, disk: Disk) -> SimulatedLog:
        """Return a log with the same content, on a disk."""
        log = copy(self)
        log.entries, log.chunks, log._disk = list(self.entries), dict(self.chunks), disk
        return log

    async def write(self, batch: WriteBatch) -> None:
        await super().write(batch)
        self.batches.clear()
        # A manager may also die after a write, before it learns that the write has succeeded.
        await asyncio.sleep(_MAX_WRITE_S * self._disk.random.random())

    async def probe_disk(self) -> None:
        await self.wait_for_disk(needs_space=False)

    async def wait_for_disk(self, *, needs_space: bool = True) -> None:
        try:
            await self._disk.write(needs_space=needs_space)
        except SkepError:
            self.fails = True
        if self.fails:
            raise LogFailed(f"the disk is {self._disk.state}")


class SimulatedLogFiles:
    """Implements `RaftLogFiles`. An empty file stands for the log, since the daemon deletes it."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self.log: SimulatedLog | None = None

    async def create(self, path: Path, _cipher) -> None:
        if await self.exists(path):
            raise LogDamaged(f"{path} exists")
        await self._disk.write()
        self.log = SimulatedLog(self._disk.random.randrange(1, 1 << 63), self._disk)
        await asyncio.to_thread(path.touch)

    async def exists(self, path: Path) -> bool:
        return await asyncio.to_thread(path.exists)

    async def open(self, path: Path, _cipher) -> tuple[SimulatedLog, StoredLog]:
        await self._disk.read()
        if not await self.exists(path):
            raise LogDamaged(f"{path} is missing")
        log = self.log
        log.fails = False
        log.chunks = {
            key: data for key, data in log.chunks.items() if key[0] == log.snapshot.handle
        }
        return log, log.stored()


class SimulatedTaskRecords(FakeTaskRecords):
    """Implements `TaskRecordStore`. Like tasks.db, it may lose its last writes in a power cut."""

    def __init__(self, disk: Disk) -> None:
        super().__init__()
        self._disk = disk
        self._unsynced: deque[tuple[float, dict, dict]] = deque()  # the content before each write

    async def load(self):
        await self._disk.read()
        return await super().load()

    async def put(self, tasks, networks=()) -> None:
        await self._prepare_write()
        await super().put(tasks, networks)

    async def remove(self, task_ids, network_ids=()) -> None:
        await self._prepare_write()
        await super().remove(task_ids, network_ids)

    async def probe_disk(self, *, needs_space: bool = True) -> None:
        await self._disk.write(needs_space=needs_space)

    def lose_unsynced_writes(self, now_s: float) -> None:
        """Return to the content of a moment since the last writeback."""
        synced_s = now_s - WRITEBACK_S * self._disk.random.random()
        while self._unsynced and self._unsynced[-1][0] > synced_s:
            _, self.tasks, self.networks = self._unsynced.pop()
        self._unsynced.clear()

    def lose_last_write(self) -> None:
        """Undo the last write that changed a task, and treat all earlier writes as synced."""
        self.tasks = next(tasks for _, tasks, _ in reversed(self._unsynced) if tasks != self.tasks)
        self._unsynced.clear()

    async def _prepare_write(self) -> None:
        await self._disk.write()
        now_s = asyncio.get_running_loop().time()
        self._unsynced.append((now_s, dict(self.tasks), dict(self.networks)))
        while self._unsynced[0][0] < now_s - WRITEBACK_S:
            self._unsynced.popleft()
