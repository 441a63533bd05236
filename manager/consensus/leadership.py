"""The leader as this member knows it, and waiting for a change."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass

from manager.core.raft.messages import NONE
from manager.core.raft.status import RaftRole
from process.notifier import Notifier


@dataclass(frozen=True, slots=True)
class LeaderState:
    """The leader of a term; `is_own` once this member leads and has applied all earlier entries."""

    term: int = 0
    leader: int = NONE
    is_own: bool = False


class LeaderTracker:
    """The present leader, and a notification of each change.

    A new leader is not ready before an entry of its own term is applied: until then its state may
    lack what an earlier leader acknowledged.
    """

    def __init__(self) -> None:
        self.lead = LeaderState()
        self._role = RaftRole.FOLLOWER
        self._changed = Notifier()

    def turned(self, term: int, leader: int, role: RaftRole) -> bool:
        """Update role and leader; return whether this member lost leadership."""
        was_own = self.lead.is_own
        is_own = was_own and role is RaftRole.LEADER and term == self.lead.term
        self._role = role
        self._set(LeaderState(term, leader, is_own))
        return was_own and not is_own

    def applied(self, term: int) -> None:
        """Note that an entry of a term was applied."""
        lead = self.lead
        if self._role is RaftRole.LEADER and not lead.is_own and term == lead.term:
            self._set(LeaderState(term, lead.leader, is_own=True))

    async def changes(self) -> AsyncIterator[LeaderState]:
        """Yield the present leader, then each new one; a slow reader skips some."""
        seen: LeaderState | None = None
        while True:
            if self.lead != seen:
                seen = self.lead
                yield seen
            else:
                await self._changed.wait()

    def _set(self, lead: LeaderState) -> None:
        if lead != self.lead:
            self.lead = lead
            self._changed.notify()
