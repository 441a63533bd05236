"""An in-memory copy of the log on disk, from which the Raft core reads."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from manager.raft.compression import compress, decompress_entries, uncompressed_size
from manager.raft.core.errors import SnapshotUnavailable
from manager.raft.core.memory_log import MemoryLog
from manager.raft.core.messages import Entry, Snapshot
from manager.raft.storage.interface import StoredLog

# Number of newest entries that stay uncompressed, since they are still being sent to followers.
_UNCOMPRESSED_TAIL: Final = 16
# Each append compresses this many more entries than it adds, so a backlog shrinks without stalls.
_COMPRESS_EXTRA: Final = 4


class LogCache(MemoryLog):
    """An in-memory log that compresses old entries, and withholds outdated snapshots.

    A member that joined after the snapshot was taken is not in its ConfState, and cannot restore
    it. In that case `request_snapshot` is called, and Raft retries once there is a new snapshot.
    """

    __slots__ = ("_is_outdated", "_last_compressed_index", "_request_snapshot")

    def __init__(self, stored: StoredLog) -> None:
        super().__init__(
            hard_state=stored.hard_state,
            snapshot=Snapshot(meta=stored.snapshot.meta, data=stored.snapshot.encoded_member_table),
            entries=stored.entries,
            start=stored.start,
        )
        self._is_outdated: Callable[[Snapshot], bool] = lambda _: False
        self._request_snapshot: Callable[[], None] = lambda: None
        self._last_compressed_index = self._start_index

    def set_snapshot_callbacks(
        self, is_outdated: Callable[[Snapshot], bool], request_snapshot: Callable[[], None]
    ) -> None:
        """Set the callbacks that detect an outdated snapshot and request a new one."""
        self._is_outdated = is_outdated
        self._request_snapshot = request_snapshot

    def snapshot(self) -> Snapshot:
        """Return the newest snapshot. Errors: SnapshotUnavailable."""
        snapshot = super().snapshot()
        if self._is_outdated(snapshot):
            self._request_snapshot()
            raise SnapshotUnavailable
        return snapshot

    def entries(self, lo: int, hi: int, max_bytes: int) -> list[Entry]:
        """Return the entries with lo <= index < hi, limited to `max_bytes` but at least one."""
        return decompress_entries(super().entries(lo, hi, max_bytes), max_bytes)

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries, first truncating the log at the index of the first new entry."""
        super().append(entries)
        if entries:
            self._last_compressed_index = min(self._last_compressed_index, entries[0].index - 1)
            self._compress_old_entries(len(entries) + _COMPRESS_EXTRA)

    def size_between(self, after: int, to: int) -> int:
        """Return the uncompressed size of the entries with after < index <= to."""
        base = self._start_index
        return sum(uncompressed_size(entry) for entry in self._entries[after - base : to - base])

    def _compress_old_entries(self, max_count: int) -> None:
        """Compress up to `max_count` of the oldest uncompressed entries, excluding the tail."""
        base = self._start_index
        start = max(self._last_compressed_index, base)
        end = min(start + max_count, self.last_index() - _UNCOMPRESSED_TAIL)
        for offset in range(start - base, end - base):
            self._entries[offset] = compress(self._entries[offset])
        self._last_compressed_index = max(start, end)
