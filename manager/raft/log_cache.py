"""An in-memory copy of the log on disk, from which the Raft core reads.

Old entries are rarely read, so they are compressed.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable, Sequence
from typing import Final

from manager.raft.core.errors import SnapshotUnavailable
from manager.raft.core.messages import ENTRY_OVERHEAD_BYTES, Entry, Snapshot
from manager.raft.core.storage import MemoryLog
from manager.raft.storage.interface import StoredLog

# Number of newest entries that stay uncompressed, since they are still being sent to followers.
_UNCOMPRESSED_TAIL: Final = 16
# Each append compresses this many more entries than it adds, so a backlog shrinks without stalls.
_COMPRESS_EXTRA: Final = 4

_MIN_BYTES: Final = 4096  # smaller entries gain little
_LEVEL: Final = 1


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


class CompressedEntry(Entry, frozen=True, gc=False):
    """An entry with compressed data; size_bytes is its uncompressed length."""

    size_bytes: int = 0


def compress(entry: Entry) -> Entry:
    """Return a compressed copy of an entry; small or already compressed entries are unchanged."""
    if isinstance(entry, CompressedEntry) or len(entry.data) < _MIN_BYTES:
        return entry
    data = zlib.compress(entry.data, _LEVEL)
    return CompressedEntry(entry.term, entry.index, entry.kind, data, entry.key, len(entry.data))


def decompress(entry: Entry) -> Entry:
    """Return an entry with its data uncompressed."""
    if not isinstance(entry, CompressedEntry):
        return entry
    return Entry(entry.term, entry.index, entry.kind, zlib.decompress(entry.data), entry.key)


def uncompressed_size(entry: Entry) -> int:
    """Return the uncompressed length of an entry's data."""
    return entry.size_bytes if isinstance(entry, CompressedEntry) else len(entry.data)


def decompress_entries(entries: list[Entry], max_bytes: int) -> list[Entry]:
    """Decompress and return the leading entries whose total size fits in `max_bytes`.

    The first entry is always included, even if it is larger.
    """
    if len(entries) == 1:
        return [decompress(entries[0])]
    size, count = 0, 0
    for entry in entries:
        size += ENTRY_OVERHEAD_BYTES + uncompressed_size(entry) + len(entry.key)
        if size > max_bytes and count:
            break
        count += 1
    return [decompress(entry) for entry in entries[:count]]
