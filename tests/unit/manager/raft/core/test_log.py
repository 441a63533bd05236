"""RaftLog: the combined view of stored and unstable entries."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.raft.core.config import NO_LIMIT
from manager.raft.core.errors import EntriesCompacted, EntriesUnavailable
from manager.raft.core.log import RaftLog
from manager.raft.core.messages import Entry, EntryId, Snapshot, SnapshotMeta
from manager.raft.core.storage import MemoryLog

_SIZE = 34


def _entries(first: int, *terms: int) -> list[Entry]:
    return [
        Entry(term=term, index=first + offset, data=b"x" * 10) for offset, term in enumerate(terms)
    ]


def _log(
    stored: tuple[int, ...] = (), unstable: tuple[int, ...] = (), max_apply: int = NO_LIMIT
) -> RaftLog:
    """Return a log with entries of these terms after a snapshot that ends at entry 2 of term 1."""
    storage = MemoryLog(snapshot=Snapshot(meta=SnapshotMeta(index=2, term=1)))
    storage.append(_entries(3, *stored))
    log = RaftLog(storage, committed=2, applied=2, max_apply_bytes=max_apply)
    if unstable:
        log.append(_entries(3 + len(stored), *unstable))
    return log


def _terms(log: RaftLog) -> list[int]:
    return [log.term(index) for index in range(3, log.last_index() + 1)]


def test_reading_spans_stored_and_unstable() -> None:
    log = _log((1, 1), (2, 2))

    assert [entry.index for entry in log.entries(3, NO_LIMIT)] == [3, 4, 5, 6]
    assert log.last_id() == EntryId(2, 6)
    assert log.entries(7, NO_LIMIT) == []


@pytest.mark.parametrize(("budget", "count"), [(0, 1), (2, 2), (3, 3), (4, 4)])
def test_size_limit_spans_stored_and_unstable(budget: int, count: int) -> None:
    assert count == len(_log((1, 1), (2, 2)).entries(3, budget * _SIZE))


def test_reading_compacted_entries_raises() -> None:
    """The reader must fall back to a snapshot."""
    log = _log((1,))

    with pytest.raises(EntriesCompacted):
        log.entries(2, NO_LIMIT)
    with pytest.raises(EntriesCompacted):
        log.term(1)
    with pytest.raises(EntriesUnavailable):
        log.term(4)


def test_matching_append_truncates_nothing() -> None:
    """A delayed append must not undo later ones (raft §5.3)."""
    log = _log((1, 1), (2, 2))

    matched = log.maybe_append(1, 2, tuple(_entries(3, 1, 1)), commit=0)

    assert matched == 4
    assert _terms(log) == [1, 1, 2, 2]
    assert not log.unstable.next_entries()[2:]


def test_append_replaces_from_the_first_conflict_on() -> None:
    """Conflicting entries of a former leader are removed; matching ones stay."""
    log = _log((1, 1), (2, 2))

    matched = log.maybe_append(1, 3, tuple(_entries(4, 1, 3)), commit=0)

    assert matched == 5
    assert _terms(log) == [1, 1, 3]


def test_append_with_mismatched_previous_entry_changes_nothing() -> None:
    log = _log((1, 1))

    assert log.maybe_append(2, 4, tuple(_entries(5, 2)), commit=5) is None
    assert log.maybe_append(1, 9, tuple(_entries(10, 2)), commit=5) is None
    assert _terms(log) == [1, 1]
    assert log.committed == 2


def test_commit_is_limited_to_the_last_appended_entry() -> None:
    """Later entries in the log may be from a former leader (raft §5.3)."""
    log = _log((1, 1, 1, 1))

    log.maybe_append(1, 3, tuple(_entries(4, 1)), commit=6)

    assert log.committed == 4


def test_commit_index_never_decreases() -> None:
    """Older appends carry older commit indexes."""
    log = _log((1, 1, 1))
    log.commit_to(4)

    log.maybe_append(1, 5, (), commit=3)

    assert log.committed == 4


def test_commit_beyond_the_last_index_is_an_assertion_error() -> None:
    """A member that lost acknowledged entries must stop."""
    with pytest.raises(AssertionError, match="damaged or lost"):
        _log((1,)).commit_to(4)


def test_committed_entry_is_never_replaced() -> None:
    """The state machine may have applied it."""
    log = _log((1, 1))
    log.commit_to(4)

    with pytest.raises(AssertionError, match="committed"):
        log.append(_entries(4, 2))


def test_committed_entries_are_returned_once_and_within_max_apply_bytes() -> None:
    log = _log((1, 1, 1, 1), max_apply=2 * _SIZE)
    log.commit_to(6)

    first = tuple(log.next_committed(allow_unstable=False))
    log.accept_committed(first, allow_unstable=False)
    while_applying = log.has_next_committed(allow_unstable=False)
    log.applied_to(4, 2 * _SIZE)
    second = log.next_committed(allow_unstable=False)

    assert [entry.index for entry in first] == [3, 4]
    assert not while_applying
    assert [entry.index for entry in second] == [5, 6]


def test_applying_pauses_when_the_next_entry_would_exceed_the_limit() -> None:
    """A read always returns at least one entry, which would exceed the remaining budget."""
    log = _log((1, 1), max_apply=_SIZE + 5)
    log.commit_to(4)

    first = tuple(log.next_committed(allow_unstable=False))
    log.accept_committed(first, allow_unstable=False)

    assert len(first) == 1
    assert not log.has_next_committed(allow_unstable=False)


def test_unstable_entries_are_applied_only_if_allowed() -> None:
    """With two workers, applying may overtake storing."""
    log = _log((1,), (1,))
    log.commit_to(4)

    assert len(log.next_committed(allow_unstable=False)) == 1
    assert len(log.next_committed(allow_unstable=True)) == 2


def test_nothing_is_applied_while_a_snapshot_is_pending() -> None:
    """The entries after it need its state."""
    log = _log((1,))
    log.restore(Snapshot(meta=SnapshotMeta(index=9, term=2)))
    log.append(_entries(10, 2))
    log.commit_to(10)

    assert not log.has_next_committed(allow_unstable=True)
    assert (log.first_index(), log.last_index()) == (10, 10)


@pytest.mark.parametrize(
    ("term", "index", "is_up_to_date"),
    [(2, 4, True), (2, 5, True), (2, 3, False), (3, 1, True), (1, 9, False)],
)
def test_newer_term_outweighs_longer_log(term: int, index: int, is_up_to_date: bool) -> None:
    """Raft §5.4.1."""
    assert is_up_to_date == _log((1, 2)).is_up_to_date(term, index)


@given(st.lists(st.integers(1, 5), max_size=12), st.integers(0, 20), st.integers(0, 6))
def test_find_conflict_by_term_matches_a_linear_scan(
    terms: list[int], index: int, term: int
) -> None:
    """The result is the last entry up to an index whose term is not higher; unknown terms are 0."""
    log = _log(tuple(sorted(terms)))

    def term_at(position: int) -> int | None:
        return log.term(position) if 2 <= position <= log.last_index() else None

    position = index
    while position > 0 and (known_term := term_at(position)) is not None and known_term > term:
        position -= 1
    expected = EntryId(term_at(position) or 0, position)

    assert log.find_conflict_by_term(index, term) == expected
