"""Track the current leader, and notify waiters of changes."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass

from manager.raft.core.messages import NONE
from manager.raft.core.status import RaftRole
from skep.process.notifier import Notifier


@dataclass(frozen=True, slots=True)
class LeaderState:
    """The leader of a term.

    is_ready_leader: this member is the leader, and has applied all entries of earlier terms.
    """

    term: int = 0
    leader: int = NONE
    is_ready_leader: bool = False


class LeaderTracker:
    """Tracks the current leader, and notifies watchers of each change.

    A new leader is not ready before an entry of its own term is applied: until then its state may
    lack writes that an earlier leader acknowledged.
    """

    def __init__(self) -> None:
        self.state = LeaderState()
        self._role = RaftRole.FOLLOWER
        self._changed = Notifier()

    def on_role_change(self, term: int, leader: int, role: RaftRole) -> bool:
        """Update role and leader; return whether this member lost leadership."""
        was_ready_leader = self.state.is_ready_leader
        is_ready_leader = was_ready_leader and role is RaftRole.LEADER and term == self.state.term
        self._role = role
        self._set(LeaderState(term, leader, is_ready_leader))
        return was_ready_leader and not is_ready_leader

    def on_applied(self, term: int) -> None:
        """Record that an entry of this term was applied."""
        state = self.state
        if self._role is RaftRole.LEADER and not state.is_ready_leader and term == state.term:
            self._set(LeaderState(term, state.leader, is_ready_leader=True))

    async def changes(self) -> AsyncIterator[LeaderState]:
        """Yield the current leader state, then each change; a slow reader may miss some changes."""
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
