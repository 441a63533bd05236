"""The `Storage` interface, through which Raft reads its persisted log."""

from __future__ import annotations

from typing import Protocol

from manager.raft.core.messages import ENTRY_OVERHEAD_BYTES, ConfState, Entry, HardState, Snapshot


class Storage(Protocol):
    """The stored log, read-only. All methods read from memory and never block.

    The driver writes the entries that `Raft.ready` returns. They must be readable here before the
    write is acknowledged.
    """

    def initial_state(self) -> tuple[HardState, ConfState]:
        """Return the hard state, and the ConfState at `MemberConfig.applied`."""
        ...

    def entries(self, lo: int, hi: int, max_bytes: int) -> list[Entry]:
        """Return entries lo to hi-1 within max_bytes, but at least one.

        Errors:  EntriesCompacted if lo is compacted, EntriesUnavailable if hi-1 is not stored yet.
        """
        ...

    def term(self, index: int) -> int:
        """Return an entry's term. The term of the last compacted entry is retained.

        Errors:  EntriesCompacted, EntriesUnavailable.
        """
        ...

    def first_index(self) -> int:
        """Return the index of the first entry that can be read (or that would come next)."""
        ...

    def last_index(self) -> int:
        """Return the index of the last entry; `first_index() - 1` if there are no entries."""
        ...

    def snapshot(self) -> Snapshot:
        """Return the newest snapshot, index 0 if there is none. Errors: SnapshotUnavailable.

        A follower is only sent a snapshot whose ConfState includes it. After a conf change, create
        a new snapshot if the log has been compacted.
        """
        ...


def limit_size(entries: list[Entry], max_bytes: int) -> list[Entry]:
    """Return the longest prefix within max_bytes, but at least one entry if there is one."""
    size = 0
    for count, entry in enumerate(entries):
        size += ENTRY_OVERHEAD_BYTES + len(entry.data) + len(entry.key)
        if size > max_bytes and count:
            return entries[:count]
    return entries
