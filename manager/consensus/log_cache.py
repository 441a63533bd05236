"""The log in memory, equal to the one on disk; consensus reads from it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from manager.consensus.compression import compress, data_bytes, decompress_within
from manager.core.raft.errors import SnapshotUnavailable
from manager.core.raft.memory_log import MemoryLog
from manager.core.raft.messages import Entry, HardState, Snapshot
from manager.ports.log import StoredLog

# This many of the newest entries stay uncompressed: a follower that keeps up reads them.
_FRESH: Final = 16
# Each write compresses this many entries more than it added, not all at once: no write stalls.
_PACKED_MORE: Final = 4


class LogCache(MemoryLog):
    """A log that compresses old entries, and withholds a snapshot that not all members can use.

    A member that joined after the snapshot was taken could not start from it: it would not find
    itself in it. `wants_newer` is called then, and consensus tries again a little later.
    """

    __slots__ = ("_is_outdated", "_packed_to", "_wants_newer")

    def __init__(self, stored: StoredLog) -> None:
        super().__init__(
            hard_state=stored.hard_state,
            snapshot=Snapshot(meta=stored.snapshot.meta, data=stored.snapshot.about),
            entries=stored.entries,
            start=stored.start,
        )
        self._is_outdated: Callable[[Snapshot], bool] = lambda _: False
        self._wants_newer: Callable[[], None] = lambda: None
        self._packed_to = self._start_index

    def watch(
        self, is_outdated: Callable[[Snapshot], bool], wants_newer: Callable[[], None]
    ) -> None:
        """Begin to check snapshots against the membership."""
        self._is_outdated = is_outdated
        self._wants_newer = wants_newer

    def snapshot(self) -> Snapshot:
        """Return the newest snapshot. Errors: SnapshotUnavailable."""
        found = super().snapshot()
        if self._is_outdated(found):
            self._wants_newer()
            raise SnapshotUnavailable
        return found

    def entries(self, lo: int, hi: int, max_bytes: int) -> list[Entry]:
        """Return entries lo to hi-1 within max_bytes, at least one."""
        return decompress_within(super().entries(lo, hi, max_bytes), max_bytes)

    def append(self, entries: Sequence[Entry]) -> None:
        """Add entries, in place of all from the first one's index on."""
        super().append(entries)
        if entries:
            self._packed_to = min(self._packed_to, entries[0].index - 1)
            self._pack(len(entries) + _PACKED_MORE)

    def hard_state(self) -> HardState:
        """Return the hard state on disk."""
        return self.initial_state()[0]

    def size_between(self, after: int, to: int) -> int:
        """Return the bytes of all commands after one index, up to another."""
        base = self._start_index
        return sum(data_bytes(entry) for entry in self._entries[after - base : to - base])

    def _pack(self, most: int) -> None:
        """Compress the oldest uncompressed entries, except the newest ones."""
        base = self._start_index
        begin = max(self._packed_to, base)
        end = min(begin + most, self.last_index() - _FRESH)
        for at in range(begin - base, end - base):
            self._entries[at] = compress(self._entries[at])
        self._packed_to = max(begin, end)
