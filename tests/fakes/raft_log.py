"""An in-memory `RaftStorage` whose writes a test can block or fail."""

from __future__ import annotations

import asyncio

from manager.raft.core.messages import Entry, EntryId, HardState
from manager.raft.storage.interface import LogFailed, StoredLog, StoredSnapshot, WriteBatch


class FakeLog:
    """Implements `RaftStorage`. Completed writes survive a restart of the member."""

    def __init__(self, raft_id: int = 1) -> None:
        self.raft_id = raft_id
        self.hard_state = HardState()
        self.start = EntryId(term=0, index=0)
        self.entries: list[Entry] = []
        self.snapshot = StoredSnapshot()
        self.chunks: dict[tuple[int, int], bytes] = {}
        self.batches: list[WriteBatch] = []
        self.fails = False
        self._handles = 0
        self._open = asyncio.Event()
        self._open.set()

    def hold(self) -> None:
        """Block all writes until `release`."""
        self._open.clear()

    def release(self) -> None:
        """Unblock writes."""
        self._open.set()

    def stored(self) -> StoredLog:
        """Return the content that a start would read."""
        return StoredLog(
            self.raft_id, self.hard_state, self.start, list(self.entries), self.snapshot
        )

    async def write(self, batch: WriteBatch) -> None:
        await self.wait_for_disk()
        self.batches.append(batch)
        if batch.snapshot is not None:
            self.snapshot = batch.snapshot
            meta = batch.snapshot.meta
            self.start, self.entries = EntryId(term=meta.term, index=meta.index), []
        if batch.entries:
            del self.entries[batch.entries[0].index - self.start.index - 1 :]
            self.entries.extend(batch.entries)
        self.hard_state = batch.hard_state or self.hard_state

    async def probe_disk(self) -> None:
        await self.wait_for_disk()

    async def stage_snapshot(self) -> int:
        self._handles += 1
        return self._handles

    async def write_chunk(self, handle: int, number: int, chunk: bytes) -> None:
        await self.wait_for_disk()
        self.chunks[handle, number] = chunk

    async def delete_chunks(self, handle: int) -> None:
        await self.wait_for_disk()
        self.chunks = {key: chunk for key, chunk in self.chunks.items() if key[0] != handle}

    async def save_snapshot(self, snapshot: StoredSnapshot) -> bool:
        await self.wait_for_disk()
        if snapshot.meta.index < self.start.index:
            return False
        self.snapshot = snapshot
        return True

    async def compact(self, start: EntryId) -> None:
        await self.wait_for_disk()
        if start.index > self.start.index:
            del self.entries[: start.index - self.start.index]
            self.start = start

    async def reseal(self) -> None:
        await self.wait_for_disk()

    async def read_chunk(self, handle: int, number: int) -> bytes:
        if (handle, number) not in self.chunks:
            raise LookupError(handle, number)
        return self.chunks[handle, number]

    async def close(self) -> None:
        pass

    async def wait_for_disk(self) -> None:
        """Wait for a write's turn. Errors: LogFailed."""
        await asyncio.sleep(0)
        await self._open.wait()
        if self.fails:
            raise LogFailed("the disk is broken")
