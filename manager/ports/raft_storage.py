"""Durable storage of the Raft log and its snapshot."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Protocol

from api.errors import Internal
from manager.core.raft.messages import Entry, EntryId, HardState, SnapshotMeta


class LogFailed(Internal):
    """A write failed. It is unknown what is on disk, so the manager must stop."""


class LogDamaged(Internal):
    """The file is damaged. Nothing in it was changed or repaired."""


@dataclass(frozen=True, slots=True)
class StoredSnapshot:
    """A complete snapshot of the applied state on disk; index 0 and no pieces if there is none.

    about:   application metadata (the encoded roster), opaque here.
    handle:  identifies its pieces for `read_piece`.
    """

    meta: SnapshotMeta = field(default_factory=SnapshotMeta)
    about: bytes = b""
    pieces: int = 0
    handle: int = 0


@dataclass(frozen=True, slots=True)
class StoredLog:
    """The content of the log at a start. The snapshot's pieces are read separately.

    start:   the entry before the first of `entries`: compacted, but its term is still known.
    """

    raft_id: int
    hard_state: HardState
    start: EntryId
    entries: Sequence[Entry]
    snapshot: StoredSnapshot

    @property
    def is_empty(self) -> bool:
        """Whether this member has never participated: no term, no entry, no snapshot."""
        return self.hard_state == HardState() and not self.entries and not self.snapshot.pieces


@dataclass(frozen=True, slots=True)
class WriteBatch:
    """The writes of one transaction.

    entries:    replace all stored entries from the first one's index on.
    hard_state: None leaves it unchanged.
    snapshot:   a received snapshot with staged pieces. It replaces the whole log before `entries`
                are added.
    """

    entries: Sequence[Entry] = field(default=())
    hard_state: HardState | None = None
    snapshot: StoredSnapshot | None = None


class RaftStorage(Protocol):
    """One member's log. The effect of every completed call survives a power cut.

    Calls take effect in order. A failed write raises LogFailed, and so does every later call.
    """

    async def write(self, batch: WriteBatch) -> None:
        """Write a batch atomically."""
        ...

    async def stage_snapshot(self) -> int:
        """Return a handle for the pieces of a new snapshot."""
        ...

    async def write_piece(self, handle: int, number: int, piece: bytes) -> None:
        """Store a piece; numbers start at 0. A restart deletes pieces of unsaved snapshots."""
        ...

    async def drop(self, handle: int) -> None:
        """Delete the pieces of a handle, if any. It must not be the snapshot's."""
        ...

    async def save_snapshot(self, snapshot: StoredSnapshot) -> bool:
        """Make staged pieces the snapshot. The log's entries stay.

        The former snapshot's pieces remain readable until they are dropped. Returns False, without
        a change, if a newer snapshot was received meanwhile.
        """
        ...

    async def compact(self, start: EntryId) -> None:
        """Delete the entries up to `start`, which the snapshot must cover."""
        ...

    async def reseal(self) -> None:
        """Encrypt all records with the newest key; older keys are not needed afterwards."""
        ...

    async def read_piece(self, handle: int, number: int) -> bytes:
        """Return a piece. Errors: LookupError if it was deleted, LogDamaged."""
        ...

    async def close(self) -> None:
        """Finish the requested writes and close the log; does nothing if it is closed."""
        ...
