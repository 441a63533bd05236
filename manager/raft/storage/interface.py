"""Durable storage of the Raft log and its snapshot."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from manager.raft.core.messages import Entry, EntryId, HardState, SnapshotMeta
from manager.raft.storage.cipher import Cipher
from skep.api.errors import Internal, Unavailable
from skep.api.swarm_errors import DamagedState


class LogFailed(Internal):
    """A write failed. The state on disk is unknown, so the manager must stop."""


class DiskHung(Unavailable):
    """The manager cannot store the entries that a read must include."""

    def __init__(self) -> None:
        super().__init__(
            "this manager's disk does not answer, so its state is out of date: use another "
            "manager, and see `skep status`"
        )


class LogDamaged(DamagedState):
    """The log file is damaged. Nothing in it was changed or repaired."""


@dataclass(frozen=True, slots=True)
class StoredSnapshot:
    """A snapshot of the applied state on disk; index 0 and no chunks if there is none.

    encoded_member_table:  the node ids and addresses of the members; opaque to the storage.
    handle:                identifies the snapshot's chunks for `read_chunk`.
    """

    meta: SnapshotMeta = field(default_factory=SnapshotMeta)
    encoded_member_table: bytes = b""
    chunk_count: int = 0
    handle: int = 0


@dataclass(frozen=True, slots=True)
class StoredLog:
    """The content of the log at startup. The snapshot's chunks are read separately.

    start:   index and term of the last compacted entry, which precedes `entries`.
    """

    raft_id: int
    hard_state: HardState
    start: EntryId
    entries: Sequence[Entry]
    snapshot: StoredSnapshot

    @property
    def is_empty(self) -> bool:
        """Whether the log has no term, entries or snapshot, as for a brand-new member."""
        return self.hard_state == HardState() and not self.entries and not self.snapshot.chunk_count


@dataclass(frozen=True, slots=True)
class WriteBatch:
    """The writes of one transaction.

    entries:    appended after truncating the log at the index of the first new entry.
    hard_state: None leaves it unchanged.
    snapshot:   a received snapshot with staged chunks. It replaces the whole log before `entries`
                are added.
    """

    entries: Sequence[Entry] = field(default=())
    hard_state: HardState | None = None
    snapshot: StoredSnapshot | None = None


class RaftStorage(Protocol):
    """One member's Raft log. The effect of every completed call survives a power loss.

    Calls take effect in order. A failed write raises LogFailed, and so does every later call.
    """

    async def write(self, batch: WriteBatch) -> None:
        """Write a batch atomically."""
        ...

    async def probe_disk(self) -> None:
        """Make a synced write that changes nothing, and also succeeds on a full disk."""
        ...

    async def stage_snapshot(self) -> int:
        """Start a new snapshot; return the handle under which to write its chunks."""
        ...

    async def write_chunk(self, handle: int, number: int, chunk: bytes) -> None:
        """Store a chunk of a staged snapshot. Chunks are numbered from 0.

        The chunks of a snapshot that was never saved are deleted at the next startup.
        """
        ...

    async def delete_chunks(self, handle: int) -> None:
        """Delete a handle's chunks, if any. The handle must not belong to the current snapshot."""
        ...

    async def save_snapshot(self, snapshot: StoredSnapshot) -> bool:
        """Commit the staged snapshot, without deleting any log entries.

        The previous snapshot's chunks stay readable until they are deleted. Returns False, without
        a change, if a newer snapshot has been received from the leader since this one was staged.
        """
        ...

    async def compact(self, start: EntryId) -> None:
        """Delete the entries up to `start`, which the snapshot must cover."""
        ...

    async def reseal(self) -> None:
        """Re-encrypt all records with the newest key; older keys are not needed afterwards."""
        ...

    async def read_chunk(self, handle: int, number: int) -> bytes:
        """Return a snapshot chunk. Errors: LookupError if it was deleted, LogDamaged."""
        ...

    async def close(self) -> None:
        """Finish pending writes and close the log. Idempotent."""
        ...


class RaftLogFiles(Protocol):
    """Creates and opens the files of Raft logs."""

    async def create(self, path: Path, cipher: Cipher) -> None:
        """Create an empty log with a new Raft id. Errors: LogDamaged if it exists, LogFailed."""
        ...

    async def exists(self, path: Path) -> bool:
        """Return whether a log exists, even if it is damaged."""
        ...

    async def open(self, path: Path, cipher: Cipher) -> tuple[RaftStorage, StoredLog]:
        """Open a log, and return its content. Errors: LogDamaged, also if it is missing."""
        ...
