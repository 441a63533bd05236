"""Wrappers that record the duration of log writes and proposals as metrics."""

from __future__ import annotations

import time
from collections.abc import Callable

from manager.raft.core.messages import EntryId
from manager.raft.proposals import OutcomeUnknown, Proposer
from manager.raft.storage.interface import RaftStorage, StoredSnapshot, WriteBatch

Observe = Callable[[float], None]


class InstrumentedStorage:
    """Wraps a `RaftStorage`; calls `observe` with the duration of each durable write."""

    def __init__(self, storage: RaftStorage, observe: Observe) -> None:
        self._storage = storage
        self._observe = observe

    async def write(self, batch: WriteBatch) -> None:
        """Write a batch atomically."""
        started_s = time.perf_counter()
        await self._storage.write(batch)
        self._observe(time.perf_counter() - started_s)

    async def probe_disk(self) -> None:
        """Make a synced write that changes nothing."""
        await self._storage.probe_disk()

    async def stage_snapshot(self) -> int:
        """Start a new snapshot; return the handle under which to write its chunks."""
        return await self._storage.stage_snapshot()

    async def write_chunk(self, handle: int, number: int, chunk: bytes) -> None:
        """Store a chunk of a staged snapshot."""
        await self._storage.write_chunk(handle, number, chunk)

    async def delete_chunks(self, handle: int) -> None:
        """Delete the chunks of the snapshot with this handle."""
        await self._storage.delete_chunks(handle)

    async def save_snapshot(self, snapshot: StoredSnapshot) -> bool:
        """Commit the staged snapshot; return False if a newer one has already replaced the log."""
        return await self._storage.save_snapshot(snapshot)

    async def compact(self, start: EntryId) -> None:
        """Delete the entries up to `start`."""
        await self._storage.compact(start)

    async def reseal(self) -> None:
        """Re-encrypt all records with the newest key."""
        await self._storage.reseal()

    async def read_chunk(self, handle: int, number: int) -> bytes:
        """Return a snapshot chunk."""
        return await self._storage.read_chunk(handle, number)

    async def close(self) -> None:
        """Close the log."""
        await self._storage.close()


class InstrumentedProposer:
    """Wraps a `Proposer`; calls `observe` with each proposal's outcome and duration."""

    def __init__(self, proposer: Proposer, observe: Callable[[str, float], None]) -> None:
        self._proposer = proposer
        self._observe = observe

    async def propose(self, data: bytes) -> int:
        """Return the entry's log index once it is committed and applied here."""
        started_s = time.perf_counter()
        outcome = "dropped"
        try:
            index = await self._proposer.propose(data)
            outcome = "committed"
        except OutcomeUnknown:
            outcome = "unknown"
            raise
        finally:
            self._observe(outcome, time.perf_counter() - started_s)
        return index

    async def read_barrier(self) -> None:
        """Wait until the local state includes everything committed before the call."""
        await self._proposer.read_barrier()
