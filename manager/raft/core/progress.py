"""A follower's replication progress as the leader tracks it, with flow control.

PROBE      the match index is unknown: send one append per heartbeat interval
REPLICATE  pipeline appends without waiting for replies, up to the in-flight limit
SNAPSHOT   a snapshot is being sent: send no appends
"""

from __future__ import annotations

from collections import deque

from manager.raft.core.status import PeerStatus, ProgressState


class Inflights:
    """The sliding window of in-flight appends: the last index and the size of each."""

    __slots__ = ("_bytes", "_max_bytes", "_max_messages", "_sent")

    def __init__(self, max_messages: int, max_bytes: int) -> None:
        self._max_messages = max_messages
        self._max_bytes = max_bytes
        self._sent: deque[tuple[int, int]] = deque()
        self._bytes = 0

    def __len__(self) -> int:
        return len(self._sent)

    def is_full(self) -> bool:
        """Return whether the window is full; a `max_bytes` of 0 means no byte limit."""
        return len(self._sent) >= self._max_messages or (
            self._max_bytes != 0 and self._bytes >= self._max_bytes
        )

    def add(self, last_index: int, size_bytes: int) -> None:
        """Record an in-flight append."""
        assert not self.is_full(), "cannot add to a full Inflights"
        self._sent.append((last_index, size_bytes))
        self._bytes += size_bytes

    def free_to(self, index: int) -> None:
        """Remove the appends that end at or before `index`."""
        sent = self._sent
        while sent and sent[0][0] <= index:
            self._bytes -= sent.popleft()[1]

    def clear(self) -> None:
        """Remove all appends."""
        self._sent.clear()
        self._bytes = 0


class Progress:
    """One member's progress. Invariant: match < next.

    match:                  the highest index known to match the leader's log.
    next:                   the next index to send.
    applied:                the applied index in the last heartbeat reply; 0 if unknown.
    is_recently_active:     the member has responded since the last quorum check.
    is_append_flow_paused:  a probe is in flight, or the in-flight window is full. Appends resume
                            after an append reply or a heartbeat reply.
    """

    __slots__ = (
        "_sent_commit",
        "applied",
        "inflights",
        "is_append_flow_paused",
        "is_learner",
        "is_recently_active",
        "match",
        "next",
        "pending_snapshot",
        "state",
    )

    def __init__(
        self, *, next_index: int, inflights: Inflights, is_learner: bool, is_recently_active: bool
    ) -> None:
        self.state = ProgressState.PROBE
        self.match = 0
        self.applied = 0
        self.next = next_index
        self.inflights = inflights
        self.is_learner = is_learner
        self.is_recently_active = is_recently_active
        self.is_append_flow_paused = False
        self.pending_snapshot = 0
        self._sent_commit = 0

    def is_paused(self) -> bool:
        """Return whether no append may be sent now."""
        return self.is_append_flow_paused or self.state is ProgressState.SNAPSHOT

    def become_probe(self) -> None:
        """Enter PROBE, starting after the match index or after the pending snapshot."""
        index_after_snapshot = (
            self.pending_snapshot + 1 if self.state is ProgressState.SNAPSHOT else 0
        )
        self._reset_state(ProgressState.PROBE)
        self.next = max(self.match + 1, index_after_snapshot)
        self._sent_commit = min(self._sent_commit, self.next - 1)

    def become_replicate(self) -> None:
        """Enter REPLICATE, starting after the match index."""
        self._reset_state(ProgressState.REPLICATE)
        self.next = self.match + 1

    def become_snapshot(self, index: int) -> None:
        """Enter SNAPSHOT for the snapshot that ends at `index`."""
        self._reset_state(ProgressState.SNAPSHOT)
        self.pending_snapshot = index
        self.next = index + 1
        self._sent_commit = index

    def forget_match(self) -> None:
        """Search for the match index again, since the member has lost entries."""
        if self.state is not ProgressState.SNAPSHOT:
            self.become_probe()
        self.match = 0

    def record_sent_entries(self, count: int, size_bytes: int) -> None:
        """Record an append of `count` entries; a probe or a full window pauses the flow."""
        assert self.state is not ProgressState.SNAPSHOT, "cannot send an append in state SNAPSHOT"
        if self.state is ProgressState.REPLICATE:
            if count:
                self.next += count
                self.inflights.add(self.next - 1, size_bytes)
            self.is_append_flow_paused = self.inflights.is_full()
        elif count:
            self.is_append_flow_paused = True

    def record_sent_commit(self, index: int) -> None:
        """Record the commit index that was sent to the member."""
        self._sent_commit = index

    def can_bump_commit(self, index: int) -> bool:
        """Return whether sending this commit index could advance the follower's commit index."""
        return self._sent_commit < min(index, self.next - 1)

    def maybe_update(self, match: int) -> bool:
        """Advance the match index after a successful append; return False for a stale reply."""
        if match <= self.match:
            return False
        self.match = match
        self.next = max(self.next, match + 1)
        self.is_append_flow_paused = False
        return True

    def maybe_decrement_to(self, rejected: int, hint: int) -> bool:
        """Decrease `next` after a rejected append at `rejected`; return False for a stale reply."""
        if self.state is ProgressState.REPLICATE:
            if rejected <= self.match:
                return False
            self.next = self.match + 1
        else:
            # A probe has only one append in flight, so only the reply to it counts.
            if self.next - 1 != rejected:
                return False
            self.next = max(min(rejected, hint + 1), self.match + 1)
            self.is_append_flow_paused = False
        self._sent_commit = min(self._sent_commit, self.next - 1)
        return True

    def status(self) -> PeerStatus:
        """Return the progress as plain data."""
        return PeerStatus(
            state=self.state,
            match=self.match,
            next=self.next,
            applied=self.applied,
            is_learner=self.is_learner,
            is_paused=self.is_paused(),
            is_recently_active=self.is_recently_active,
            pending_snapshot=self.pending_snapshot,
            inflight=len(self.inflights),
            is_inflight_full=self.inflights.is_full(),
        )

    def _reset_state(self, state: ProgressState) -> None:
        self.state = state
        self.is_append_flow_paused = False
        self.pending_snapshot = 0
        self.inflights.clear()
