"""Find the followers that do not apply the log, although they may answer."""

from __future__ import annotations

from typing import Final

from manager.raft.core.status import MemberStatus, ProgressState

STALL_S: Final = 15.0
"""Longer than a few writes on a slow disk."""


class StallDetector:
    """Follows the samples of a leader's status. A follower that advances is never stalled."""

    def __init__(self) -> None:
        self.stalled: frozenset[int] = frozenset()
        self._waiting: dict[int, tuple[int, float]] = {}  # a position, and since when it is held

    def record(self, status: MemberStatus, now_s: float, extension_s: float = 0.0) -> None:
        """Record a sample. A follower's status, which has no peers, resets the detector."""
        waiting = {}
        for id_, peer in status.peers.items():
            # Releases up to 0.5.0 do not report their applied index.
            position = min(peer.match, peer.applied or peer.match)
            is_current = (
                peer.state is ProgressState.REPLICATE
                and peer.match == status.last_index
                and position >= status.hard_state.commit
            )
            if id_ != status.id and not is_current:
                previous, since_s = self._waiting.get(id_, (position, now_s))
                waiting[id_] = position, now_s if position > previous else since_s
        self._waiting, limit_s = waiting, STALL_S + extension_s
        self.stalled = frozenset(
            id_ for id_, (_, since_s) in waiting.items() if now_s - since_s >= limit_s
        )
