"""The unstable log: entries and a snapshot that are not stored yet."""

from __future__ import annotations

import pytest

from manager.raft.core.messages import Entry, EntryId, Snapshot, SnapshotMeta
from manager.raft.core.unstable import Unstable


def _entries(first: int, *terms: int) -> list[Entry]:
    return [Entry(term=term, index=first + offset) for offset, term in enumerate(terms)]


def _ids(entries: list[Entry]) -> list[tuple[int, int]]:
    return [(entry.term, entry.index) for entry in entries]


def _unstable(*terms: int) -> Unstable:
    unstable = Unstable(5)
    if terms:
        unstable.append(_entries(5, *terms))
    return unstable


def test_entries_are_handed_out_for_writing_once() -> None:
    """Each entry is written once, and stays readable here until the write is done."""
    unstable = _unstable(1, 1)
    unstable.accept_in_progress()
    unstable.append(_entries(7, 1))

    assert _ids(unstable.next_entries()) == [(1, 7)]
    assert unstable.has_next_entries()
    unstable.accept_in_progress()
    assert not unstable.has_next_entries()
    assert unstable.last_index() == 7


@pytest.mark.parametrize(
    ("first", "retained"),
    [(8, [(1, 5), (1, 6), (1, 7)]), (6, [(1, 5)]), (5, []), (3, [])],
)
def test_replaced_entries_are_written_again(first: int, retained: list[tuple[int, int]]) -> None:
    """A write in progress is stale from the first replaced entry on."""
    unstable = _unstable(1, 1, 1)
    unstable.accept_in_progress()

    unstable.append(_entries(first, 2, 2))

    assert [*retained, (2, first), (2, first + 1)] == _ids(unstable.entries)
    assert _ids(unstable.next_entries()) == [(2, first), (2, first + 1)]


@pytest.mark.parametrize(
    ("stable", "remaining"),
    [((1, 5), [6, 7]), ((1, 7), []), ((1, 4), [5, 6, 7]), ((2, 6), [5, 6, 7]), ((1, 9), [5, 6, 7])],
)
def test_stable_to_ignores_a_replaced_or_unknown_entry(
    stable: tuple[int, int], remaining: list[int]
) -> None:
    """A write may complete after its entries were replaced."""
    unstable = _unstable(1, 1, 1)
    unstable.accept_in_progress()

    unstable.stable_to(EntryId(*stable))

    assert remaining == [entry.index for entry in unstable.entries]


def test_storing_more_than_was_handed_out_counts_as_handed_out() -> None:
    """Otherwise stored entries would be written again."""
    unstable = _unstable(1, 1)

    unstable.stable_to(EntryId(1, 6))
    has_next = unstable.has_next_entries()
    unstable.append(_entries(7, 1, 1, 1))

    assert not has_next
    assert _ids(unstable.next_entries()) == [(1, 7), (1, 8), (1, 9)]


def test_snapshot_replaces_all_entries() -> None:
    """It is handed out once, and stays readable until it is stored."""
    unstable = _unstable(1, 1)
    snapshot = Snapshot(meta=SnapshotMeta(index=9, term=3))

    unstable.restore(snapshot)

    assert snapshot == unstable.next_snapshot()
    unstable.accept_in_progress()
    assert unstable.next_snapshot() is None
    assert (unstable.last_index(), unstable.term(9), unstable.term(8)) == (9, 3, None)
    unstable.snapshot_stable_to(8)
    assert snapshot == unstable.snapshot
    unstable.snapshot_stable_to(9)
    assert unstable.snapshot is None
    assert unstable.last_index() is None


def test_append_with_a_gap_is_an_assertion_error() -> None:
    with pytest.raises(AssertionError, match="gap"):
        _unstable(1).append(_entries(7, 1))
