"""Outcomes of proposals."""

from __future__ import annotations

from manager.raft.core.messages import Entry, EntryId, SnapshotMeta
from manager.raft.core.proposals import ProposalOutcome, ProposalTracker


def _tracker_with(*entry_ids: tuple[int, int]) -> ProposalTracker[str]:
    proposals: ProposalTracker[str] = ProposalTracker()
    for term, index in entry_ids:
        proposals.add(EntryId(term, index), f"{term}/{index}")
    return proposals


def test_entry_with_the_same_id_commits_the_proposal_once() -> None:
    proposals = _tracker_with((2, 5))

    assert proposals.on_committed(Entry(term=2, index=5)) == [("2/5", ProposalOutcome.COMMITTED)]
    assert proposals.on_committed(Entry(term=2, index=5)) == []
    assert len(proposals) == 0


def test_other_term_at_the_same_index_fails_the_proposal() -> None:
    """Only one entry is ever committed at an index."""
    assert _tracker_with((2, 5)).on_committed(Entry(term=3, index=5)) == [
        ("2/5", ProposalOutcome.NOT_COMMITTED)
    ]


def test_newer_term_at_an_earlier_index_fails_the_proposal() -> None:
    """Terms never decrease along a log, so there is no need to wait."""
    proposals = _tracker_with((2, 5), (2, 6), (4, 7))

    settled = proposals.on_committed(Entry(term=3, index=4))

    assert settled == [
        ("2/5", ProposalOutcome.NOT_COMMITTED),
        ("2/6", ProposalOutcome.NOT_COMMITTED),
    ]
    assert len(proposals) == 1


def test_same_term_at_an_earlier_index_leaves_the_proposal_pending() -> None:
    proposals = _tracker_with((2, 5))

    assert proposals.on_committed(Entry(term=2, index=4)) == []
    assert len(proposals) == 1


def test_two_proposals_may_have_waited_for_one_index() -> None:
    """Leadership was lost and regained, with a shorter log."""
    proposals = _tracker_with((2, 5), (4, 5))

    settled = proposals.on_committed(Entry(term=4, index=5))

    assert settled == [("2/5", ProposalOutcome.NOT_COMMITTED), ("4/5", ProposalOutcome.COMMITTED)]


def test_snapshot_makes_covered_proposals_unknown() -> None:
    """Covered proposals may or may not be in it; those that it rules out certainly fail."""
    proposals = _tracker_with((2, 4), (2, 5), (3, 6), (2, 7), (3, 7))

    settled = dict(proposals.on_snapshot(SnapshotMeta(index=5, term=3)))

    assert settled == {
        "2/4": ProposalOutcome.UNKNOWN,
        "2/5": ProposalOutcome.NOT_COMMITTED,
        "2/7": ProposalOutcome.NOT_COMMITTED,
    }
    assert len(proposals) == 2


def test_last_entry_of_a_snapshot_is_known() -> None:
    """Its term is in the snapshot's metadata."""
    settled = _tracker_with((3, 5)).on_snapshot(SnapshotMeta(index=5, term=3))

    assert settled == [("3/5", ProposalOutcome.COMMITTED)]


def test_abandoned_proposals_are_unknown() -> None:
    proposals = _tracker_with((2, 5), (2, 6))

    assert proposals.abandon("2/5") == [("2/5", ProposalOutcome.UNKNOWN)]
    assert proposals.abandon("2/5") == []
    assert proposals.abandon_all() == [("2/6", ProposalOutcome.UNKNOWN)]
    assert len(proposals) == 0
    assert proposals.on_committed(Entry(term=2, index=5)) == []
