"""The log cache compresses old entries, transparently for its readers."""

from __future__ import annotations

from manager.raft.core.messages import ConfState, Entry, Snapshot, SnapshotMeta
from manager.raft.core.storage import MemoryLog
from manager.raft.log_cache import CompressedEntry, LogCache
from tests.fakes.raft_log import FakeLog

NO_LIMIT = 1 << 62


def entry(index: int, term: int = 1, size: int = 8000) -> Entry:
    """Return an entry with unique data."""
    seed = f"{term}.{index} "
    return Entry(term=term, index=index, data=(seed * size)[:size].encode(), key=b"k%d" % index)


class LogPair:
    """A log cache and a plain log that receive the same entries."""

    def __init__(self) -> None:
        self.cache = LogCache(FakeLog().stored())
        self.plain = MemoryLog()

    def append(self, *entries: Entry) -> None:
        self.cache.append(entries)
        self.plain.append(entries)

    def assert_equal(self, max_bytes: int = NO_LIMIT) -> None:
        first, end = self.plain.first_index(), self.plain.last_index() + 1
        assert (first, end - 1) == (self.cache.first_index(), self.cache.last_index())
        for lo in range(first, end):
            expected = self.plain.entries(lo, end, max_bytes)
            assert self.cache.entries(lo, end, max_bytes) == expected
            assert self.plain.term(lo) == self.cache.term(lo)

    def compressed_indexes(self) -> list[int]:
        """Return the indexes of compressed entries."""
        return [entry.index for entry in self.cache._entries if isinstance(entry, CompressedEntry)]


def test_compressed_entries_read_like_plain_ones() -> None:
    logs = LogPair()
    for index in range(1, 40):
        logs.append(entry(index, size=8000 if index % 3 else 10))

    assert logs.compressed_indexes()
    assert 39 not in logs.compressed_indexes()
    logs.assert_equal()
    logs.assert_equal(max_bytes=20_000)
    logs.assert_equal(max_bytes=0)


def test_compressed_entries_can_be_overwritten() -> None:
    logs = LogPair()
    logs.append(*(entry(index) for index in range(1, 40)))
    logs.append(*(entry(index, term=2) for index in range(5, 60)))
    logs.append(*(entry(index, term=3) for index in range(60, 90)))

    logs.assert_equal()
    assert logs.compressed_indexes() == [*range(1, 74)]


def test_entries_after_compaction_or_a_snapshot_stay_intact() -> None:
    logs = LogPair()
    for log in (logs.cache, logs.plain):
        log.append([entry(index) for index in range(1, 60)])
        log.create_snapshot(50, ConfState(), b"")
        log.compact(30)
    logs.append(*(entry(index) for index in range(60, 70)))
    logs.assert_equal()

    snapshot = Snapshot(SnapshotMeta(index=200, term=1))
    logs.cache.apply_snapshot(snapshot)
    logs.plain.apply_snapshot(snapshot)
    logs.append(*(entry(index) for index in range(201, 230)))
    logs.append(entry(230))
    logs.assert_equal()
    assert logs.compressed_indexes() == [*range(201, 215)]


def test_size_between_counts_uncompressed_bytes() -> None:
    logs = LogPair()
    for index in range(1, 60):
        logs.append(entry(index))

    assert logs.cache.size_between(10, 50) == 8000 * 40
    assert logs.cache.size_between(20, 20) == 0
