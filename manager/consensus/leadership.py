"""Track the current leader, and notify waiters of changes."""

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
    """The current leader, and a notification of each change.

    A new leader is not ready before an entry of its own term is applied: until then its state may
    lack what an earlier leader acknowledged.
    """

    def __init__(self) -> None:
        self.state = LeaderState()
        self._role = RaftRole.FOLLOWER
        self._changed = Notifier()

    def on_role_change(self, term: int, leader: int, role: RaftRole) -> bool:
        """Update role and leader; return whether this member lost leadership."""
        was_own = self.state.is_own
        is_own = was_own and role is RaftRole.LEADER and term == self.state.term
        self._role = role
        self._set(LeaderState(term, leader, is_own))
        return was_own and not is_own

    def on_applied(self, term: int) -> None:
        """Record that an entry of this term was applied."""
        state = self.state
        if self._role is RaftRole.LEADER and not state.is_own and term == state.term:
            self._set(LeaderState(term, state.leader, is_own=True))

    async def changes(self) -> AsyncIterator[LeaderState]:
        """Yield the current leader, then each new one; a slow reader skips some."""
        last: LeaderState | None = None
        while True:
            if self.state != last:
                last = self.state
                yield last
            else:
                await self._changed.wait()

    def _set(self, state: LeaderState) -> None:
        if state != self.state:
            self.state = state
            self._changed.notify()
