"""Track proposals until each has exactly one of three outcomes.

The term and index of a leader's entry are unique. So the first committed entry that has this id, or
proves that the id can never be committed, decides the outcome. A forwarded proposal has no id yet,
and is recognized by its key.
"""

from __future__ import annotations

import enum
from typing import Generic, TypeVar

from manager.core.raft.messages import Entry, EntryId, EntryKind, SnapshotMeta

Ticket = TypeVar("Ticket")


class ProposalOutcome(enum.Enum):
    """How a proposal ended. After CERTAINLY_NOT, propose it again; after UNKNOWN, look it up."""

    COMMITTED = "committed"
    CERTAINLY_NOT = "certainly not"
    UNKNOWN = "unknown"


class ProposalTracker(Generic[Ticket]):
    """A member's pending proposals. A ticket stands for the caller that waits for one.

    Pass every committed entry in order, and every restored snapshot.
    """

    __slots__ = ("_by_index", "_by_key", "_term")

    def __init__(self) -> None:
        # One index has several proposals if this member lost leadership and regained it.
        self._by_index: dict[int, list[tuple[int, Ticket]]] = {}
        self._by_key: dict[bytes, Ticket] = {}
        self._term = 0

    def __len__(self) -> int:
        return sum(map(len, self._by_index.values())) + len(self._by_key)

    def add(self, place: EntryId, ticket: Ticket) -> None:
        """Track the entry to which `Raft.propose` gave this id."""
        self._by_index.setdefault(place.index, []).append((place.term, ticket))

    def add_forwarded(self, key: bytes, ticket: Ticket) -> None:
        """Track the entry with this key, which the leader appends if the proposal reaches it."""
        assert key not in self._by_key, "two proposals have the same key"
        self._by_key[key] = ticket

    def on_committed(self, entry: Entry) -> list[tuple[Ticket, ProposalOutcome]]:
        """Process a committed entry; return the proposals whose outcome it decides."""
        settled: list[tuple[Ticket, ProposalOutcome]] = []
        for term, ticket in self._by_index.pop(entry.index, ()):
            is_it = term == entry.term
            settled.append(
                (ticket, ProposalOutcome.COMMITTED if is_it else ProposalOutcome.CERTAINLY_NOT)
            )
        if entry.term > self._term:
            settled += self._give_up_before(entry.term)
        if entry.key and entry.key in self._by_key:
            # An invalid change of membership is committed as an empty entry.
            is_refused = entry.kind is EntryKind.NORMAL and not entry.data
            outcome = ProposalOutcome.CERTAINLY_NOT if is_refused else ProposalOutcome.COMMITTED
            settled.append((self._by_key.pop(entry.key), outcome))
        return settled

    def on_snapshot(self, meta: SnapshotMeta) -> list[tuple[Ticket, ProposalOutcome]]:
        """Process a snapshot that replaced entries which this member never saw committed."""
        settled: list[tuple[Ticket, ProposalOutcome]] = []
        for index in sorted(index for index in self._by_index if index <= meta.index):
            for term, ticket in self._by_index.pop(index):
                outcome = ProposalOutcome.UNKNOWN
                if index == meta.index:
                    is_it = term == meta.term
                    outcome = ProposalOutcome.COMMITTED if is_it else ProposalOutcome.CERTAINLY_NOT
                settled.append((ticket, outcome))
        settled += self._give_up_before(meta.term)
        settled += [(ticket, ProposalOutcome.UNKNOWN) for ticket in self._by_key.values()]
        self._by_key.clear()
        return settled

    def abandon(self, ticket: Ticket) -> list[tuple[Ticket, ProposalOutcome]]:
        """Stop tracking a proposal; its outcome is unknown unless it has ended."""
        for index, waiting in self._by_index.items():
            kept = [(term, other) for term, other in waiting if other != ticket]
            if len(kept) < len(waiting):
                self._by_index[index] = kept
                return [(ticket, ProposalOutcome.UNKNOWN)]
        for key, other in self._by_key.items():
            if other == ticket:
                del self._by_key[key]
                return [(ticket, ProposalOutcome.UNKNOWN)]
        return []

    def abandon_all(self) -> list[tuple[Ticket, ProposalOutcome]]:
        """Stop tracking all proposals; the outcome of pending ones is unknown."""
        tickets = [ticket for waiting in self._by_index.values() for _, ticket in waiting]
        tickets += self._by_key.values()
        self._by_index.clear()
        self._by_key.clear()
        return [(ticket, ProposalOutcome.UNKNOWN) for ticket in tickets]

    def _give_up_before(self, term: int) -> list[tuple[Ticket, ProposalOutcome]]:
        """End the proposals of terms older than that of a committed entry before them.

        Terms never fall along a log, so no log with the committed entry can contain these
        proposals.
        """
        self._term = max(self._term, term)
        settled: list[tuple[Ticket, ProposalOutcome]] = []
        for index, waiting in list(self._by_index.items()):
            settled += [
                (ticket, ProposalOutcome.CERTAINLY_NOT)
                for old, ticket in waiting
                if old < self._term
            ]
            kept = [(old, ticket) for old, ticket in waiting if old >= self._term]
            if kept:
                self._by_index[index] = kept
            else:
                del self._by_index[index]
        return settled
