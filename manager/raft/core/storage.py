"""The `Storage` interface, through which Raft reads its persisted log, and its in-memory form.

Drivers use the in-memory implementation as a cache of the log on disk.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from manager.raft.core.errors import EntriesCompacted, EntriesUnavailable, LogCorrupt
from manager.raft.core.messages import (
    ENTRY_OVERHEAD_BYTES,
    NO_HARD_STATE,
    NO_SNAPSHOT,
    ConfState,
    Entry,
    EntryId,
    HardState,
    Snapshot,
    SnapshotMeta,
)


class Storage(Protocol):
    """The stored log, read-only. All methods read from memory and never block.

    The driver writes the entries that `Raft.ready` returns. They must be readable here before the
    write is acknowledged.
    """

    def initial_state(self) -> tuple[HardState, ConfState]:
        """Return the hard state, and the ConfState at `MemberConfig.applied`."""
        ...

    def entries(self, lo: int, hi: int, max_bytes: int) -> list[Entry]:
        """Return the entries in [lo, hi), limited to `max_bytes` but at least one entry.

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
        """Return the newest snapshot, or an empty one with index 0. Errors: SnapshotUnavailable.

        A follower is only sent a snapshot whose ConfState includes it. After a conf change, create
        a new snapshot if the log has been compacted.
        """
        ...


def limit_size(entries: list[Entry], max_bytes: int) -> list[Entry]:
    """Return the longest prefix that fits in `max_bytes`, always including the first entry."""
    size = 0
    for count, entry in enumerate(entries):
        size += ENTRY_OVERHEAD_BYTES + len(entry.data) + len(entry.key)
        if size > max_bytes and count:
            return entries[:count]
    return entries


class MemoryLog:
    """The hard state, a snapshot, and the uncompacted entries (etcd's MemoryStorage).

    The index and term of the last compacted entry are retained, for log matching.
    """

    __slots__ = ("_entries", "_hard_state", "_snapshot", "_start_index", "_start_term")

    def __init__(
        self,
        hard_state: HardState = NO_HARD_STATE,
        snapshot: Snapshot = NO_SNAPSHOT,
        entries: Sequence[Entry] = (),
        start: EntryId | None = None,
    ) -> None:
        """Initialize the log with the state read from disk.

        start:   the last compacted entry. This is the snapshot's last entry, unless older
                 entries were kept for slow followers.
        Errors:  LogCorrupt when entries are missing.
        """
        self._hard_state = hard_state
        self._snapshot = snapshot
        self._entries = list(entries)
        self._start_index = snapshot.meta.index if start is None else start.index
        self._start_term = snapshot.meta.term if start is None else start.term
        for expected_index, entry in enumerate(self._entries, self._start_index + 1):
            if entry.index != expected_index:
                raise LogCorrupt(f"entry {expected_index} is missing, found {entry.index}")

    def initial_state(self) -> tuple[HardState, ConfState]:
        """Return the hard state, and the snapshot's ConfState."""
        return self._hard_state, self._snapshot.meta.conf

    def entries(self, lo: int, hi: int, max_bytes: int) -> list[Entry]:
        """Return the entries in [lo, hi), limited to `max_bytes` but at least one entry."""
        if lo <= self._start_index:
            raise EntriesCompacted(lo)
        if hi > self.last_index() + 1:
            raise EntriesUnavailable(hi - 1)
        base = self._start_index + 1
        return limit_size(self._entries[lo - base : hi - base], max_bytes)

    def term(self, index: int) -> int:
        """Return the term of an entry, which may be the last compacted entry."""
        offset = index - self._start_index - 1
        if offset < 0:
            if offset == -1:
                return self._start_term
            raise EntriesCompacted(index)
        if offset >= len(self._entries):
            raise EntriesUnavailable(index)
        return self._entries[offset].term

    def first_index(self) -> int:
        """Return the index of the first uncompacted entry."""
        return self._start_index + 1

    def last_index(self) -> int:
        """Return the index of the last entry."""
        return self._start_index + len(self._entries)

    def snapshot(self) -> Snapshot:
        """Return the newest snapshot."""
        return self._snapshot

    def set_hard_state(self, hard_state: HardState) -> None:
        """Replace the hard state."""
        self._hard_state = hard_state

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries, truncating the log at their first index.

        Compacted entries are skipped. The entries must not leave a gap.
        """
        if not entries:
            return
        keep_count = entries[0].index - self._start_index - 1
        if keep_count < 0:
            entries = entries[-keep_count:]
            keep_count = 0
            if not entries:
                return
        assert keep_count <= len(self._entries), "entries would leave a gap in the log"
        del self._entries[keep_count:]
        self._entries.extend(entries)

    def apply_snapshot(self, snapshot: Snapshot) -> None:
        """Replace the whole log with a received snapshot, unless the snapshot is out of date."""
        if snapshot.meta.index <= self._snapshot.meta.index:
            return
        self._snapshot = snapshot
        self._start_index = snapshot.meta.index
        self._start_term = snapshot.meta.term
        self._entries = []

    def create_snapshot(self, index: int, conf: ConfState, data: bytes) -> Snapshot:
        """Store and return a snapshot of the state at `index`, without compacting the log."""
        assert index > self._snapshot.meta.index, "the snapshot is out of date"
        meta = SnapshotMeta(index=index, term=self.term(index), conf=conf)
        self._snapshot = Snapshot(meta=meta, data=data)
        return self._snapshot

    def compact(self, index: int) -> None:
        """Drop entries up to `index`, which must be applied and covered by a snapshot."""
        if index <= self._start_index:
            raise EntriesCompacted(index)
        term = self.term(index)
        del self._entries[: index - self._start_index]
        self._start_index = index
        self._start_term = term
