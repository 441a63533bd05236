"""The stored log in memory."""

from __future__ import annotations

import pytest

from manager.raft.core.errors import EntriesCompacted, EntriesUnavailable, LogCorrupt
from manager.raft.core.messages import (
    ENTRY_OVERHEAD_BYTES,
    ConfState,
    Entry,
    EntryId,
    HardState,
    Snapshot,
    SnapshotMeta,
)
from manager.raft.core.storage import MemoryLog


def _log() -> MemoryLog:
    """Return a log with entries 4 to 6 after a snapshot that ends at 3."""
    log = MemoryLog(snapshot=Snapshot(meta=SnapshotMeta(index=3, term=1)))
    log.append([Entry(term=2, index=index, data=b"x" * 10) for index in (4, 5, 6)])
    return log


def test_bounds_and_terms() -> None:
    """The term of the entry before the first is known, to check an append after it."""
    log = _log()

    assert (log.first_index(), log.last_index()) == (4, 6)
    assert (log.term(3), log.term(6)) == (1, 2)
    with pytest.raises(EntriesCompacted):
        log.term(2)
    with pytest.raises(EntriesUnavailable):
        log.term(7)


@pytest.mark.parametrize(("budget", "count"), [(0, 1), (34, 1), (68, 2), (101, 2), (102, 3)])
def test_read_stops_at_the_size_limit_but_returns_one_entry(budget: int, count: int) -> None:
    """A single entry above the limit must still be readable."""
    assert ENTRY_OVERHEAD_BYTES + 10 == 34

    assert count == len(_log().entries(4, 7, budget))


def test_read_out_of_range_raises_compacted_or_unavailable() -> None:
    with pytest.raises(EntriesCompacted):
        _log().entries(3, 5, 1000)
    with pytest.raises(EntriesUnavailable):
        _log().entries(4, 8, 1000)


def test_append_replaces_later_entries() -> None:
    """A leader's entries replace those of a former leader."""
    log = _log()

    log.append([Entry(term=3, index=5)])

    assert (log.last_index(), log.term(5)) == (5, 3)


def test_append_skips_compacted_entries() -> None:
    """A write may be in progress while the log is compacted."""
    log = _log()
    log.compact(5)

    log.append([Entry(term=9, index=4), Entry(term=9, index=5)])
    log.append([Entry(term=2, index=5), Entry(term=4, index=6)])

    assert (log.term(5), log.term(6)) == (2, 4)


def test_append_with_a_gap_is_an_assertion_error() -> None:
    with pytest.raises(AssertionError, match="gap"):
        _log().append([Entry(term=2, index=8)])


def test_compacting_keeps_the_last_term() -> None:
    """A slow follower may need the next entry."""
    log = _log()

    log.compact(5)

    assert (log.first_index(), log.last_index(), log.term(5)) == (6, 6, 2)
    with pytest.raises(EntriesCompacted):
        log.compact(5)
    with pytest.raises(EntriesUnavailable):
        log.compact(7)


def test_own_snapshot_keeps_entries_and_a_received_one_replaces_them() -> None:
    """Followers that lag a little are served from entries, not from the snapshot."""
    log = _log()
    conf = ConfState(voters=(1,))

    own = log.create_snapshot(5, conf, b"state")
    first_after_own = log.first_index()
    log.apply_snapshot(Snapshot(meta=SnapshotMeta(index=9, term=4)))

    assert own.meta == SnapshotMeta(index=5, term=2, conf=conf)
    assert first_after_own == 4
    assert (log.first_index(), log.last_index(), log.term(9)) == (10, 9, 4)


def test_older_snapshot_changes_nothing() -> None:
    """A delayed snapshot may arrive after a newer one."""
    log = _log()

    log.apply_snapshot(Snapshot(meta=SnapshotMeta(index=2, term=1)))

    assert (log.snapshot().meta.index, log.last_index()) == (3, 6)


def test_log_is_initialized_from_stored_state() -> None:
    """Entries may start before the snapshot's index if the preceding entry's id is known."""
    entries = [Entry(term=1, index=3), Entry(term=2, index=4)]
    snapshot = Snapshot(meta=SnapshotMeta(index=3, term=1))

    log = MemoryLog(HardState(term=2), snapshot, entries, start=EntryId(1, 2))

    assert (log.first_index(), log.last_index(), log.term(2)) == (3, 4, 1)
    assert log.initial_state()[0] == HardState(term=2)


def test_missing_entries_are_refused() -> None:
    """A gap on disk is never repaired by guessing."""
    with pytest.raises(LogCorrupt, match="entry 2 is missing"):
        MemoryLog(entries=[Entry(term=1, index=1), Entry(term=1, index=3)])
