"""Raft snapshots: when to take them, log compaction, and reading them for a follower."""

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
from manager.ports.raft_storage import RaftStorage, StoredSnapshot

log = structlog.get_logger(__name__)

CaptureState = Callable[[], tuple[SnapshotMeta, Roster, Iterator[bytes]]]


class Snapshots:
    """Holds the newest snapshot on disk, and takes the next one when it is due."""

    def __init__(
        self,
        storage: RaftStorage,
        cache: LogCache,
        settings: ConsensusSettings,
        current: StoredSnapshot,
        capture: CaptureState,
    ) -> None:
        """Create the holder. capture: returns the applied index, the members and the state."""
        self._log = storage
        self._cache = cache
        self._settings = settings
        self._capture = capture
        self._due = asyncio.Event()
        self._readers: Counter[int] = Counter()
        self._read_index: dict[int, int] = {}
        self._bytes = 0
        self._taking = asyncio.Lock()
        self.current = current

    def on_applied(self, index: int, total_bytes: int) -> None:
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

    def set_retention(self, snapshot_entries: int, trailing_entries: int) -> None:
        """Set the entries between snapshots, and the trailing entries; 0 changes nothing."""
        self._settings = replace(
            self._settings,
            snapshot_entries=snapshot_entries or self._settings.snapshot_entries,
            trailing_entries=trailing_entries or self._settings.trailing_entries,
        )

    def request(self) -> None:
        """Request a snapshot."""
        self._due.set()

    async def run(self) -> None:
        """Take snapshots whenever one is due, until cancelled. Errors: LogFailed."""
        while True:
            await self._due.wait()
            self._due.clear()
            await self.take()

    async def take(self) -> None:
        """Take a snapshot and compact the log, unless the newest snapshot is up to date."""
        async with self._taking:
            meta, roster, chunks = self._capture()
            if meta.index > self.current.meta.index:
                await self._store(meta, roster, chunks)
                await self._compact()

    async def _store(self, meta: SnapshotMeta, roster: Roster, chunks: Iterator[bytes]) -> None:
        handle, count = await self._log.stage_snapshot(), 0
        while (chunk := await asyncio.to_thread(next, chunks, None)) is not None:
            await self._log.write_chunk(handle, count, chunk)
            count += 1
        stored = StoredSnapshot(meta, encode_roster(roster), count, handle)
        if not await self._log.save_snapshot(stored) or meta.index <= self.current.meta.index:
            await self._log.drop(handle)
            return
        self._cache.create_snapshot(meta.index, meta.conf, stored.encoded_roster)
        log.info("raft.dump_taken", index=meta.index, pieces=count)
        await self._replace(stored)

    async def on_received(self, stored: StoredSnapshot) -> None:
        """Switch to a snapshot from the leader, which has replaced the log."""
        await self._replace(stored)

    @asynccontextmanager
    async def pin(self) -> AsyncIterator[tuple[StoredSnapshot, AsyncIterator[bytes]]]:
        """Yield the snapshot and its chunks; retain them and the later entries during the block."""
        stored = self.current
        self._readers[stored.handle] += 1
        self._read_index[stored.handle] = stored.meta.index
        try:
            yield stored, self.read_chunks(stored)
        finally:
            self._readers[stored.handle] -= 1
            if not self._readers[stored.handle]:
                del self._readers[stored.handle], self._read_index[stored.handle]
                if stored.handle != self.current.handle:
                    await self._log.drop(stored.handle)

    async def read_chunks(self, stored: StoredSnapshot) -> AsyncIterator[bytes]:
        """Yield a snapshot's chunks in order."""
        for number in range(stored.chunk_count):
            yield await self._log.read_chunk(stored.handle, number)

    async def _replace(self, stored: StoredSnapshot) -> None:
        old, self.current = self.current, stored
        if old.handle not in {0, stored.handle} and old.handle not in self._readers:
            await self._log.drop(old.handle)

    async def _compact(self) -> None:
        index = self._compaction_index()
        if index >= self._cache.first_index():
            term = self._cache.term(index)
            self._cache.compact(index)
            await self._log.compact(EntryId(index=index, term=term))

    def _compaction_index(self) -> int:
        """Return the last index to delete: keep a tail, and all entries after pinned snapshots."""
        end = self.current.meta.index
        index = max(end - self._settings.trailing_entries, self._cache.first_index() - 1)
        while index < end and self._cache.size_between(index, end) > self._settings.trailing_bytes:
            index += max(1, (end - index) // 2)
        return min([index, *self._read_index.values()])
