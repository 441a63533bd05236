"""Track each proposal until it is known to be committed, not committed, or undecidable.

An entry's term and index identify it uniquely. A proposal's outcome is decided by the first
committed entry that either has the same id, or proves that this id can never be committed.
"""

from __future__ import annotations

import enum
from typing import Generic, TypeVar

from manager.raft.core.messages import Entry, EntryId, SnapshotMeta

Waiter = TypeVar("Waiter")


class ProposalOutcome(enum.Enum):
    """A proposal's outcome. NOT_COMMITTED is safe to retry; UNKNOWN may have been committed."""

    COMMITTED = "committed"
    NOT_COMMITTED = "not committed"
    UNKNOWN = "unknown"


def _decide_outcome(term: int, committed_term: int) -> ProposalOutcome:
    """Return a proposal's outcome, given the term of the entry committed at its index."""
    return ProposalOutcome.COMMITTED if term == committed_term else ProposalOutcome.NOT_COMMITTED


class ProposalTracker(Generic[Waiter]):
    """The pending proposals of a member. A waiter identifies the caller that awaits a proposal.

    The driver must report every committed entry in order, and every restored snapshot.
    """

    __slots__ = ("_by_index", "_term")

    def __init__(self) -> None:
        # One index has several proposals if this member lost leadership and regained it.
        self._by_index: dict[int, list[tuple[int, Waiter]]] = {}
        self._term = 0

    def __len__(self) -> int:
        return sum(map(len, self._by_index.values()))

    def add(self, entry_id: EntryId, waiter: Waiter) -> None:
        """Track the entry whose id `Raft.propose` returned."""
        self._by_index.setdefault(entry_id.index, []).append((entry_id.term, waiter))

    def on_committed(self, entry: Entry) -> list[tuple[Waiter, ProposalOutcome]]:
        """Process a committed entry; return the proposals whose outcome it decides."""
        outcomes = [
            (waiter, _decide_outcome(term, entry.term))
            for term, waiter in self._by_index.pop(entry.index, ())
        ]
        if entry.term > self._term:
            outcomes += self._fail_older_terms(entry.term)
        return outcomes

    def on_snapshot(self, meta: SnapshotMeta) -> list[tuple[Waiter, ProposalOutcome]]:
        """Process a snapshot that replaced entries which this member never saw committed."""
        outcomes: list[tuple[Waiter, ProposalOutcome]] = []
        for index in sorted(index for index in self._by_index if index <= meta.index):
            for term, waiter in self._by_index.pop(index):
                outcome = ProposalOutcome.UNKNOWN
                if index == meta.index:
                    outcome = _decide_outcome(term, meta.term)
                outcomes.append((waiter, outcome))
        outcomes += self._fail_older_terms(meta.term)
        return outcomes

    def abandon(self, waiter: Waiter) -> list[tuple[Waiter, ProposalOutcome]]:
        """Stop tracking a proposal; if it was still pending, its outcome is UNKNOWN."""
        for index, proposals in self._by_index.items():
            remaining = [(term, other) for term, other in proposals if other != waiter]
            if len(remaining) < len(proposals):
                self._by_index[index] = remaining
                return [(waiter, ProposalOutcome.UNKNOWN)]
        return []

    def abandon_all(self) -> list[tuple[Waiter, ProposalOutcome]]:
        """Stop tracking all pending proposals, with the outcome UNKNOWN."""
        waiters = [waiter for proposals in self._by_index.values() for _, waiter in proposals]
        self._by_index.clear()
        return [(waiter, ProposalOutcome.UNKNOWN) for waiter in waiters]

    def _fail_older_terms(self, term: int) -> list[tuple[Waiter, ProposalOutcome]]:
        """Fail the pending proposals whose term is lower than that of a committed entry.

        Terms never decrease along a log, so no log with the committed entry can contain these
        proposals.
        """
        self._term = max(self._term, term)
        outcomes: list[tuple[Waiter, ProposalOutcome]] = []
        for index, proposals in list(self._by_index.items()):
            remaining = []
            for proposal_term, waiter in proposals:
                if proposal_term < self._term:
                    outcomes.append((waiter, ProposalOutcome.NOT_COMMITTED))
                else:
                    remaining.append((proposal_term, waiter))
            if remaining:
                self._by_index[index] = remaining
            else:
                del self._by_index[index]
        return outcomes
