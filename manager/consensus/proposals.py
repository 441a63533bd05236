"""Proposals of this member and the callers that wait for them: each gets one outcome."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Sequence

from manager.core.raft.messages import Entry, EntryId, SnapshotMeta
from manager.core.raft.proposals import ProposalOutcome
from manager.core.raft.proposals import ProposalTracker as Places
from manager.ports.outcomes import NotDone, OutcomeUnknown

_Waiter = asyncio.Future[None]


class Superseded(NotDone):
    """Another leader's entry has replaced the proposal."""

    def __init__(self) -> None:
        super().__init__("leadership was lost before the change was replicated; it was not made")


class PendingProposals:
    """Proposals of this member without an outcome so far."""

    def __init__(self) -> None:
        self._places: Places[_Waiter] = Places()
        self._deadline_s: float | None = None

    def wait(self, place: EntryId) -> Coroutine[None, None, int]:
        """Register a proposal; return a coroutine that gives its index once applied.

        Errors:  Superseded, OutcomeUnknown.
        """
        waiter: _Waiter = asyncio.get_running_loop().create_future()
        self._places.add(place, waiter)
        self._deadline_s = None
        return self._ended(place, waiter)

    async def _ended(self, place: EntryId, waiter: _Waiter) -> int:
        try:
            await waiter
        finally:
            if waiter.cancelled():
                self._places.abandon(waiter)
        return place.index

    def applied(self, entry: Entry) -> None:
        """Settle the proposals that an applied entry decides."""
        _settle(self._places.on_committed(entry))

    def restored(self, meta: SnapshotMeta) -> None:
        """Settle the proposals covered by a restored snapshot; some outcomes stay unknown."""
        _settle(self._places.on_snapshot(meta))

    def lead_lost(self, deadline_s: float) -> None:
        """Set a deadline for proposals made before leadership was lost."""
        self._deadline_s = deadline_s

    def tick(self, now_s: float) -> None:
        """Give up proposals whose deadline has passed."""
        if self._deadline_s is not None and now_s >= self._deadline_s:
            self.give_up()

    def give_up(self) -> None:
        """End all waiting proposals with an unknown outcome."""
        self._deadline_s = None
        _settle(self._places.abandon_all())


def _settle(ended: Sequence[tuple[_Waiter, ProposalOutcome]]) -> None:
    for waiter, outcome in ended:
        if waiter.done():
            continue
        match outcome:
            case ProposalOutcome.COMMITTED:
                waiter.set_result(None)
            case ProposalOutcome.CERTAINLY_NOT:
                waiter.set_exception(Superseded())
            case ProposalOutcome.UNKNOWN:
                waiter.set_exception(OutcomeUnknown())
