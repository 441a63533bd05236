"""Dumps of the state: when to take them, which log entries stay, and reading old ones."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace

import structlog

from manager.consensus.log_cache import LogCache
from manager.consensus.roster import Roster, encode_roster
from manager.consensus.settings import ConsensusSettings
from manager.core.raft.messages import EntryId, SnapshotMeta
from manager.ports.log import RaftStorage, StoredSnapshot

log = structlog.get_logger(__name__)

CaptureState = Callable[[], tuple[SnapshotMeta, Roster, Iterator[bytes]]]


class Snapshots:
    """The newest dump on disk, and the making of the next one."""

    def __init__(
        self,
        log_: RaftStorage,
        mirror: LogCache,
        settings: ConsensusSettings,
        current: StoredSnapshot,
        take: CaptureState,
    ) -> None:
        """Create the dumps. take: returns the state, the index it has reached, and the members."""
        self._log = log_
        self._mirror = mirror
        self._settings = settings
        self._take = take
        self._due = asyncio.Event()
        self._readers: Counter[int] = Counter()
        self._read_index: dict[int, int] = {}
        self._bytes = 0
        self._taking = asyncio.Lock()
        self.current = current

    def applied(self, index: int, total_bytes: int) -> None:
        """Update the applied index, and the bytes of all commands applied so far."""
        if self._taking.locked():
            return
        entries = index - self.current.meta.index
        size = total_bytes - self._bytes
        if entries >= self._settings.snapshot_entries or (
            entries > 0 and size >= self._settings.snapshot_bytes
        ):
            self._bytes = total_bytes
            self._due.set()

    def keep(self, snapshot_entries: int, trailing_entries: int) -> None:
        """Set the numbers of entries between dumps and behind one; 0 keeps the present number."""
        self._settings = replace(
            self._settings,
            snapshot_entries=snapshot_entries or self._settings.snapshot_entries,
            trailing_entries=trailing_entries or self._settings.trailing_entries,
        )

    @property
    def is_due(self) -> bool:
        """Whether a dump is due."""
        return self._due.is_set()

    def request(self) -> None:
        """Request a dump."""
        self._due.set()

    async def run(self) -> None:
        """Take dumps whenever one is due, until cancelled. Errors: LogFailed."""
        while True:
            await self._due.wait()
            self._due.clear()
            await self.take()

    async def take(self) -> None:
        """Take a dump now, and cut the log behind it, unless the newest dump is up to date."""
        async with self._taking:
            meta, roster, pieces = self._take()
            if meta.index > self.current.meta.index:
                await self._store(meta, roster, pieces)
                await self._compact()

    async def _store(self, meta: SnapshotMeta, roster: Roster, pieces: Iterator[bytes]) -> None:
        handle, count = await self._log.stage_snapshot(), 0
        while (piece := await asyncio.to_thread(next, pieces, None)) is not None:
            await self._log.write_piece(handle, count, piece)
            count += 1
        stored = StoredSnapshot(meta, encode_roster(roster), count, handle)
        if not await self._log.save_snapshot(stored) or meta.index <= self.current.meta.index:
            await self._log.drop(handle)
            return
        self._mirror.create_snapshot(meta.index, meta.conf, stored.about)
        log.info("raft.dump_taken", index=meta.index, pieces=count)
        await self._replace(stored)

    async def received(self, stored: StoredSnapshot) -> None:
        """Continue after a received snapshot has replaced the log and the dump."""
        await self._replace(stored)

    @asynccontextmanager
    async def reading(self) -> AsyncIterator[tuple[StoredSnapshot, AsyncIterator[bytes]]]:
        """Lend the dump and its pieces; keep them and the log after them until the block ends."""
        stored = self.current
        self._readers[stored.handle] += 1
        self._read_index[stored.handle] = stored.meta.index
        try:
            yield stored, self.pieces(stored)
        finally:
            self._readers[stored.handle] -= 1
            if not self._readers[stored.handle]:
                del self._readers[stored.handle], self._read_index[stored.handle]
                if stored.handle != self.current.handle:
                    await self._log.drop(stored.handle)

    async def pieces(self, stored: StoredSnapshot) -> AsyncIterator[bytes]:
        """Yield a dump's pieces in order."""
        for number in range(stored.pieces):
            yield await self._log.read_piece(stored.handle, number)

    async def _replace(self, stored: StoredSnapshot) -> None:
        old, self.current = self.current, stored
        if old.handle not in {0, stored.handle} and old.handle not in self._readers:
            await self._log.drop(old.handle)

    async def _compact(self) -> None:
        index = self._compaction_index()
        if index >= self._mirror.first_index():
            term = self._mirror.term(index)
            self._mirror.compact(index)
            await self._log.compact(EntryId(index=index, term=term))

    def _compaction_index(self) -> int:
        """Return the last index to delete: keep a tail, and what follows the dumps being read."""
        end = self.current.meta.index
        index = max(end - self._settings.trailing_entries, self._mirror.first_index() - 1)
        while index < end and self._mirror.size_between(index, end) > self._settings.trailing_bytes:
            index += max(1, (end - index) // 2)
        return min([index, *self._read_index.values()])
