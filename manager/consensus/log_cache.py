"""An in-memory copy of the log on disk, from which the Raft core reads."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from manager.consensus.compression import compress, data_bytes, decompress_within
from manager.core.raft.errors import SnapshotUnavailable
from manager.core.raft.memory_log import MemoryLog
from manager.core.raft.messages import Entry, Snapshot
from manager.ports.raft_storage import StoredLog

# This many of the newest entries stay uncompressed: a follower that keeps up reads them.
_UNCOMPRESSED_TAIL: Final = 16
# Each write compresses this many entries more than it added, not all at once: no write stalls.
_COMPRESS_EXTRA: Final = 4


class LogCache(MemoryLog):
    """A log that compresses old entries, and withholds a snapshot that not all members can use.

    A member that joined after the snapshot was taken could not start from it: it would not find
    itself in it. `request_snapshot` is called then, and consensus tries again a little later.
    """

    __slots__ = ("_compressed_to", "_is_outdated", "_request_snapshot")

    def __init__(self, stored: StoredLog) -> None:
        super().__init__(
            hard_state=stored.hard_state,
            snapshot=Snapshot(meta=stored.snapshot.meta, data=stored.snapshot.encoded_roster),
            entries=stored.entries,
            start=stored.start,
        )
        self._is_outdated: Callable[[Snapshot], bool] = lambda _: False
        self._request_snapshot: Callable[[], None] = lambda: None
        self._compressed_to = self._start_index

    def watch(
        self, is_outdated: Callable[[Snapshot], bool], request_snapshot: Callable[[], None]
    ) -> None:
        """Check snapshots against the membership from now on."""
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
        """Return entries lo to hi-1 within max_bytes, at least one."""
        return decompress_within(super().entries(lo, hi, max_bytes), max_bytes)

    def append(self, entries: Sequence[Entry]) -> None:
        """Add entries, in place of all from the first one's index on."""
        super().append(entries)
        if entries:
            self._compressed_to = min(self._compressed_to, entries[0].index - 1)
            self._compress_old(len(entries) + _COMPRESS_EXTRA)

    def size_between(self, after: int, to: int) -> int:
        """Return the bytes of all commands after one index, up to another."""
        base = self._start_index
        return sum(data_bytes(entry) for entry in self._entries[after - base : to - base])

    def _compress_old(self, max_count: int) -> None:
        """Compress the oldest uncompressed entries, except the newest ones."""
        base = self._start_index
        start = max(self._compressed_to, base)
        end = min(start + max_count, self.last_index() - _UNCOMPRESSED_TAIL)
        for offset in range(start - base, end - base):
            self._entries[offset] = compress(self._entries[offset])
        self._compressed_to = max(start, end)
