"""The Raft log: the entries in stable storage, followed by the unstable entries.

Positions, in ascending order:

    first      the first readable entry
    applied    the last applied entry
    applying   the last entry returned in a `Ready` to be applied
    committed  the last committed entry
    last       the last entry
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator

from manager.raft.core.errors import EntriesCompacted, EntriesUnavailable
from manager.raft.core.messages import Entry, EntryId, Snapshot, entries_size
from manager.raft.core.storage import Storage, limit_size
from manager.raft.core.unstable import Unstable


class RaftLog:
    """A member's log entries, together with its commit index and applied index."""

    __slots__ = (
        "_applying_bytes",
        "_is_applying_paused",
        "_max_apply_bytes",
        "_storage",
        "applied",
        "applying",
        "committed",
        "unstable",
    )

    def __init__(
        self, storage: Storage, *, committed: int, applied: int, max_apply_bytes: int
    ) -> None:
        self._storage = storage
        self.unstable = Unstable(storage.last_index() + 1)
        self.committed = committed
        self.applying = applied
        self.applied = applied
        self._max_apply_bytes = max_apply_bytes
        self._applying_bytes = 0
        self._is_applying_paused = False

    # Reading.

    def first_index(self) -> int:
        """Return the first index that can be read."""
        snapshot = self.unstable.snapshot
        return snapshot.meta.index + 1 if snapshot else self._storage.first_index()

    def last_index(self) -> int:
        """Return the last index."""
        last = self.unstable.last_index()
        return self._storage.last_index() if last is None else last

    def last_id(self) -> EntryId:
        """Return the id of the last entry."""
        if entries := self.unstable.entries:
            return EntryId(term=entries[-1].term, index=entries[-1].index)
        last = self.last_index()
        return EntryId(term=self.term(last), index=last)

    def term(self, index: int) -> int:
        """Return the term at an index. Errors: EntriesCompacted, EntriesUnavailable."""
        term = self.unstable.term(index)
        if term is not None:
            return term
        if index + 1 < self.first_index():
            raise EntriesCompacted(index)
        if index > self.last_index():
            raise EntriesUnavailable(index)
        return self._storage.term(index)

    def matches(self, term: int, index: int) -> bool:
        """Return whether the log has an entry at `index` with this term."""
        try:
            return self.term(index) == term
        except LookupError:
            return False

    def conflicts(self, term: int, index: int) -> bool:
        """Return whether the log has an entry of another term at `index`. Term 0 is unknown."""
        return term != 0 and self._term_or_zero(index) not in {0, term}

    def find_id(self, index: int) -> EntryId:
        """Return the id of the entry at `index`; its term is 0 if the entry is compacted."""
        return EntryId(term=self._term_or_zero(index), index=index)

    def entries(self, lo: int, max_bytes: int) -> list[Entry]:
        """Return up to `max_bytes` of entries starting at `lo`; the first may exceed the limit."""
        last = self.last_index()
        return [] if lo > last else self.slice(lo, last + 1, max_bytes)

    def slice(self, lo: int, hi: int, max_bytes: int) -> list[Entry]:
        """Like `entries`, but stop before index `hi`. Errors: EntriesCompacted."""
        assert lo <= hi <= self.last_index() + 1, "read past the end of the log"
        if lo < self.first_index():
            raise EntriesCompacted(lo)
        offset = self.unstable.offset
        if lo >= offset:
            return limit_size(self.unstable.entries[lo - offset : hi - offset], max_bytes)
        cut = min(hi, offset)
        entries = self._storage.entries(lo, cut, max_bytes)
        if hi <= offset or len(entries) < cut - lo:
            return entries
        return limit_size(entries + self.unstable.entries[: hi - offset], max_bytes)

    def scan(self, lo: int, hi: int, page_bytes: int) -> Iterator[Entry]:
        """Yield the entries in [lo, hi), reading a page at a time."""
        while lo < hi:
            page = self.slice(lo, hi, page_bytes)
            yield from page
            lo += len(page)

    def find_conflict_by_term(self, index: int, term: int) -> EntryId:
        """Return the last entry at or before `index` whose term is at most `term`.

        The returned term is 0 if the index is compacted or beyond the log: it may or may not match.
        """
        lo = self.first_index() - 1
        if index < lo or index > self.last_index():
            return EntryId(term=0, index=index)
        # Terms never decrease along the log, so a binary search is enough.
        position = lo + bisect_right(range(lo, index + 1), term, key=self._term_or_zero) - 1
        if position >= lo:
            return EntryId(term=self._term_or_zero(position), index=position)
        return EntryId(term=0, index=max(lo - 1, 0))

    def is_up_to_date(self, term: int, index: int) -> bool:
        """Return whether a log that ends with this entry is up to date (raft §5.4.1)."""
        last = self.last_id()
        return (term, index) >= (last.term, last.index)

    def snapshot(self) -> Snapshot:
        """Return the newest snapshot. Errors: SnapshotUnavailable."""
        return self.unstable.snapshot or self._storage.snapshot()

    # Appending.

    def append(self, entries: list[Entry]) -> int:
        """Append entries, truncating the log at their first index; return the last index."""
        assert entries[0].index > self.committed, "a committed entry would be replaced"
        self.unstable.append(entries)
        return entries[-1].index

    def maybe_append(
        self, prev_term: int, prev_index: int, entries: tuple[Entry, ...], commit: int
    ) -> int | None:
        """Append a leader's entries after (prev_term, prev_index), and advance the commit index.

        The log is truncated only at a conflicting entry. Returns the index of the last new entry,
        or None if the log does not match at prev_index.
        """
        if not self.matches(prev_term, prev_index):
            return None
        for offset, entry in enumerate(entries):
            if not self.matches(entry.term, entry.index):
                self.append(list(entries[offset:]))
                break
        last_new = prev_index + len(entries)
        self.commit_to(min(commit, last_new))
        return last_new

    def restore(self, snapshot: Snapshot) -> None:
        """Reset the log to a snapshot."""
        self.committed = snapshot.meta.index
        self.unstable.restore(snapshot)

    # Committing and applying.

    def commit_to(self, index: int) -> None:
        """Raise the commit index; it never decreases."""
        if index > self.committed:
            assert index <= self.last_index(), (
                f"entry {index} is committed but not in the log: the log was damaged or lost"
            )
            self.committed = index

    def next_committed(self, *, allow_unstable: bool) -> list[Entry]:
        """Return committed entries to apply, within the limit for unapplied entries.

        allow_unstable: include entries that are not stored yet.
        """
        is_all_applying = self.applying == self.committed
        if is_all_applying or not self.has_next_committed(allow_unstable=allow_unstable):
            return []
        hi = self._max_appliable(allow_unstable=allow_unstable) + 1
        return self.slice(self.applying + 1, hi, self._max_apply_bytes - self._applying_bytes)

    def has_next_committed(self, *, allow_unstable: bool) -> bool:
        """Return whether `next_committed` would return entries."""
        if self._is_applying_paused or self.unstable.snapshot is not None:
            # Entries after a snapshot wait until the snapshot is restored.
            return False
        return self.applying < self._max_appliable(allow_unstable=allow_unstable)

    def accept_committed(self, entries: tuple[Entry, ...], *, allow_unstable: bool) -> None:
        """Mark entries as being applied, and pause applying at the size limit."""
        self.applying = entries[-1].index
        self._applying_bytes += entries_size(entries)
        self._is_applying_paused = (
            self._applying_bytes >= self._max_apply_bytes
            or self.applying < self._max_appliable(allow_unstable=allow_unstable)
        )

    def applied_to(self, index: int, size_bytes: int) -> None:
        """Mark entries up to `index` as applied; `size_bytes` is their size."""
        assert self.applied <= index <= self.committed, "an uncommitted entry was applied"
        self.applied = index
        self.applying = max(self.applying, index)
        self._applying_bytes = max(0, self._applying_bytes - size_bytes)
        self._is_applying_paused = self._applying_bytes >= self._max_apply_bytes

    def _max_appliable(self, *, allow_unstable: bool) -> int:
        if allow_unstable:
            return self.committed
        return min(self.committed, self.unstable.offset - 1)

    def _term_or_zero(self, index: int) -> int:
        """Return an entry's term, or 0 if the entry is compacted."""
        try:
            return self.term(index)
        except LookupError:
            return 0
