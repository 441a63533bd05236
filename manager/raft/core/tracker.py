"""Track the current configuration, with each member's progress and vote."""

from __future__ import annotations

from manager.raft.core import quorum
from manager.raft.core.members import Configuration
from manager.raft.core.progress import Inflights, Progress
from manager.raft.core.quorum import VoteResult


class ProgressTracker:
    """The configuration, the votes received, and each member's progress (on a leader)."""

    __slots__ = (
        "_max_inflight_bytes",
        "_max_inflight_messages",
        "config",
        "ids",
        "peers",
        "votes",
    )

    def __init__(self, *, max_inflight_messages: int, max_inflight_bytes: int) -> None:
        self._max_inflight_messages = max_inflight_messages
        self._max_inflight_bytes = max_inflight_bytes
        self.config = Configuration()
        self.peers: dict[int, Progress] = {}
        self.ids: tuple[int, ...] = ()
        self.votes: dict[int, bool] = {}

    def switch(self, config: Configuration, last_index: int) -> None:
        """Switch to a configuration. Existing members keep their progress; others are probed."""
        self.config = config
        self.ids = tuple(sorted(config.all_members()))
        old_peers = self.peers
        self.peers = {
            # New members count as active: a quorum check could otherwise depose the leader before
            # they had a chance to respond.
            id_: old_peers.get(id_)
            or self._new_progress(next_index=max(last_index, 1), is_recently_active=True)
            for id_ in self.ids
        }
        for id_, progress in self.peers.items():
            progress.is_learner = id_ in config.learners

    def reset(self, last_index: int) -> None:
        """Forget all progress and votes."""
        self.votes.clear()
        for id_ in self.ids:
            self.peers[id_] = self._new_progress(
                next_index=last_index + 1, is_recently_active=False
            )
            self.peers[id_].is_learner = id_ in self.config.learners

    def is_singleton(self) -> bool:
        """Return whether the configuration has exactly one voter, and is not joint."""
        return len(self.config.voters) == 1 and not self.config.is_joint()

    def committed(self) -> int:
        """Return the highest index that a quorum is known to have."""
        config = self.config
        return quorum.joint_committed_index(config.voters, config.outgoing, self._match_index)

    def is_quorum_active(self) -> bool:
        """Return whether a quorum has responded since the last check."""
        active = {
            id_: peer.is_recently_active for id_, peer in self.peers.items() if not peer.is_learner
        }
        return self.tally_votes(active) is VoteResult.WON

    def is_quorum_ahead_of(self, id_: int, leader: int) -> bool:
        """Return whether the leader and the members ahead of `id_` are a quorum. Ids break ties."""
        progress = self.peers.get(id_)
        if progress is None:
            return False
        rank = (progress.match, id_)
        ahead = {other: (peer.match, other) > rank for other, peer in self.peers.items()}
        return self.tally_votes(ahead | {leader: True}) is VoteResult.WON

    def record_vote(self, id_: int, is_granted: bool) -> None:
        """Record a vote; only each member's first one counts."""
        self.votes.setdefault(id_, is_granted)

    def tally_votes(self, votes: dict[int, bool]) -> VoteResult:
        """Return the result of a vote among the voters."""
        return quorum.joint_vote_result(self.config.voters, self.config.outgoing, votes)

    def _match_index(self, id_: int) -> int:
        return self.peers[id_].match

    def _new_progress(self, *, next_index: int, is_recently_active: bool) -> Progress:
        return Progress(
            next_index=next_index,
            inflights=Inflights(self._max_inflight_messages, self._max_inflight_bytes),
            is_learner=False,
            is_recently_active=is_recently_active,
        )
