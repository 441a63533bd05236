"""The unstable part of the log: entries and a snapshot that are not persisted yet."""

from __future__ import annotations

from manager.raft.core.messages import Entry, EntryId, Snapshot


class Unstable:
    """Entries from `offset` on and a received snapshot, until storage confirms them.

    Entries move from *next* (not in a `Ready` yet) to *in progress* (being written) to *stable*.
    """

    __slots__ = ("_is_snapshot_in_progress", "_offset_in_progress", "entries", "offset", "snapshot")

    def __init__(self, offset: int) -> None:
        self.snapshot: Snapshot | None = None
        self.entries: list[Entry] = []
        self.offset = offset
        self._offset_in_progress = offset
        self._is_snapshot_in_progress = False

    def last_index(self) -> int | None:
        """Return the last index, None if there are no entries and no snapshot."""
        if self.entries:
            return self.offset + len(self.entries) - 1
        return self.snapshot.meta.index if self.snapshot else None

    def term(self, index: int) -> int | None:
        """Return the term at an index, None if the entry is not here."""
        position = index - self.offset
        if position >= 0:
            return self.entries[position].term if position < len(self.entries) else None
        if self.snapshot and self.snapshot.meta.index == index:
            return self.snapshot.meta.term
        return None

    def next_entries(self) -> list[Entry]:
        """Return the entries that are not being written yet."""
        return self.entries[self._offset_in_progress - self.offset :]

    def has_next_entries(self) -> bool:
        """Return whether `next_entries` would return entries."""
        return self._offset_in_progress - self.offset < len(self.entries)

    def next_snapshot(self) -> Snapshot | None:
        """Return the snapshot, unless it is already being written."""
        return None if self._is_snapshot_in_progress else self.snapshot

    def accept_in_progress(self) -> None:
        """Mark everything as being written."""
        self._offset_in_progress = self.offset + len(self.entries)
        self._is_snapshot_in_progress = self.snapshot is not None

    def stable_to(self, id_: EntryId) -> None:
        """Drop the entries up to a persisted entry, unless that entry was overwritten since."""
        count = id_.index + 1 - self.offset
        if count <= 0 or self.term(id_.index) != id_.term:
            return
        del self.entries[:count]
        self.offset += count
        self._offset_in_progress = max(self._offset_in_progress, self.offset)

    def snapshot_stable_to(self, index: int) -> None:
        """Drop the snapshot once it is stored."""
        if self.snapshot and self.snapshot.meta.index == index:
            self.snapshot = None
            self._is_snapshot_in_progress = False

    def restore(self, snapshot: Snapshot) -> None:
        """Replace all entries with a snapshot."""
        self.offset = snapshot.meta.index + 1
        self._offset_in_progress = self.offset
        self.entries = []
        self.snapshot = snapshot
        self._is_snapshot_in_progress = False

    def append(self, entries: list[Entry]) -> None:
        """Append entries, truncating at their first index."""
        first = entries[0].index
        if first <= self.offset:
            self.offset = self._offset_in_progress = first
            self.entries = list(entries)
            return
        keep_count = first - self.offset
        assert keep_count <= len(self.entries), "entries would leave a gap in the log"
        if keep_count < len(self.entries):
            del self.entries[keep_count:]
            # Entries in progress from here on will be overwritten.
            self._offset_in_progress = min(self._offset_in_progress, first)
        self.entries.extend(entries)
