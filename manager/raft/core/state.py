"""The mutable state of a Raft member, shared by follower.py, candidate.py and leader.py."""

from __future__ import annotations

from typing import Any

from manager.raft.core.config import MemberConfig
from manager.raft.core.log import RaftLog
from manager.raft.core.members import Configuration
from manager.raft.core.messages import NONE, Entry, HardState, Message, MessageKind
from manager.raft.core.ready import ReadState
from manager.raft.core.status import RaftRole, SoftState
from manager.raft.core.tracker import ProgressTracker


class PendingRead:
    """A ReadIndex request, with the commit index at its arrival and the heartbeat acks received."""

    __slots__ = ("acks", "index", "request")

    def __init__(self, request: Message, index: int, leader: int) -> None:
        self.request = request
        self.index = index
        self.acks = {leader: True}


class ReadQueue:
    """ReadIndex requests that wait for a quorum to confirm the leader (etcd's readOnly).

    Reads are kept in arrival order. Heartbeats and their replies carry a sequence number.

    The leader assigns these numbers, because two members may send the same request context.

    last_quorum: the members that confirmed the last read.
    """

    __slots__ = ("_next_sequence", "before_first_commit", "last_quorum", "pending")

    def __init__(self) -> None:
        self._next_sequence = 1
        self.before_first_commit: list[Message] = []
        self.last_quorum: dict[int, bool] = {}
        self.pending: dict[int, PendingRead] = {}

    def add(self, request: Message, index: int, leader: int) -> bytes:
        """Queue a read; return the context for the heartbeats that confirm it."""
        sequence = self._next_sequence
        self._next_sequence += 1
        self.pending[sequence] = PendingRead(request, index, leader)
        return sequence.to_bytes(8, "big")

    def last_context(self) -> bytes:
        """Return the context that confirms all pending reads, b"" if there are none."""
        return (self._next_sequence - 1).to_bytes(8, "big") if self.pending else b""

    def acknowledge(self, context: bytes, sender: int) -> PendingRead | None:
        """Record a member's reply to a read's heartbeat; return the read if it is pending."""
        read = self.pending.get(int.from_bytes(context, "big"))
        if read:
            read.acks[sender] = True
        return read

    def release(self, context: bytes) -> list[PendingRead]:
        """Remove and return a confirmed read and all earlier ones."""
        last = int.from_bytes(context, "big")
        confirmed = [sequence for sequence in self.pending if sequence <= last]
        return [self.pending.pop(sequence) for sequence in confirmed]


class RaftState:
    """One member's state, and its two queues of outgoing messages.

    term, vote, floor and log.committed are the hard state, which is persisted before any message
    that depends on it is sent.

    leader:                      the current leader, NONE if unknown
    lead_transferee:             the target of the leader transfer in progress
    has_transferred_leadership:  a transfer was started in this term, which ends the lease
    is_after_boot:               the disk may have gone back, and no leader was heard since
    pending_conf_index:          conf changes are rejected until this index is applied
    uncommitted_bytes:           the size of the data proposed in this term and not applied yet
    """

    __slots__ = (
        "config",
        "election_elapsed",
        "election_timeout",
        "floor",
        "has_transferred_leadership",
        "heartbeat_elapsed",
        "id",
        "is_after_boot",
        "is_disk_hung",
        "lead_transferee",
        "leader",
        "log",
        "messages_after_append",
        "outbox",
        "pending_conf_index",
        "read_states",
        "reads",
        "role",
        "term",
        "tracker",
        "uncommitted_bytes",
        "vote",
    )

    def __init__(self, config: MemberConfig, log: RaftLog, hard_state: HardState) -> None:
        self.config = config
        self.is_after_boot = False
        self.is_disk_hung = False
        self.id = config.id
        self.log = log
        self.tracker = ProgressTracker(
            max_inflight_messages=config.max_inflight_messages,
            max_inflight_bytes=config.max_inflight_bytes,
        )
        self.term = hard_state.term
        self.vote = hard_state.vote
        self.floor = hard_state.floor
        self.role = RaftRole.FOLLOWER
        self.leader = NONE
        self.lead_transferee = NONE
        self.has_transferred_leadership = False
        self.election_elapsed = 0
        self.heartbeat_elapsed = 0
        self.election_timeout = 0
        self.pending_conf_index = 0
        self.uncommitted_bytes = 0
        self.reads = ReadQueue()
        self.read_states: list[ReadState] = []
        self.outbox: list[Message] = []
        self.messages_after_append: list[Message] = []

    def soft_state(self) -> SoftState:
        """Return the leader and this member's role."""
        return SoftState(leader=self.leader, role=self.role)

    def hard_state(self) -> HardState:
        """Return the state that must be stored."""
        return HardState(self.term, self.vote, self.log.committed, self.floor)

    def build_message(self, kind: MessageKind, to: int, **fields: Any) -> Message:
        """Return a message from this member, in its current term."""
        return Message(kind=kind, to=to, sender=self.id, term=self.term, **fields)

    def send(self, message: Message) -> None:
        """Send a message that does not depend on the current state being stored."""
        assert message.to != self.id, "self-addressed messages must use send_after_append"
        self.outbox.append(message)

    def send_after_append(self, message: Message) -> None:
        """Send a message, possibly to this member itself, once the current state is stored."""
        self.messages_after_append.append(message)

    def reset(self, term: int) -> None:
        """Enter `term`, and reset the leader, the timers and all progress."""
        assert term >= self.term, "the term would decrease"
        if term != self.term:
            self.term = term
            self.vote = NONE
        self.leader = NONE
        self.lead_transferee = NONE
        self.has_transferred_leadership = False
        self.election_elapsed = 0
        self.heartbeat_elapsed = 0
        self.randomize_election_timeout()
        last = self.log.last_index()
        self.tracker.reset(last)
        own_progress = self.tracker.peers.get(self.id)
        if own_progress:
            own_progress.match = last
        self.pending_conf_index = 0
        self.uncommitted_bytes = 0
        self.reads = ReadQueue()

    def randomize_election_timeout(self) -> None:
        """Choose a random timeout in [election_ticks, 2 * election_ticks)."""
        ticks = self.config.election_ticks
        self.election_timeout = ticks + self.config.random_below(ticks)

    def is_promotable(self) -> bool:
        """Return whether this member is a voter that can write, and lacks no snapshot or floor."""
        own_progress = self.tracker.peers.get(self.id)
        return (
            own_progress is not None
            and not own_progress.is_learner
            and not self.is_disk_hung
            and self.log.unstable.snapshot is None
            and self.log.last_id() >= self.floor
        )

    def has_committed_in_term(self) -> bool:
        """Return whether an entry of this term is committed, and so all older ones as well."""
        return self.log.matches(self.term, self.log.committed)

    def switch_to_config(self, configuration: Configuration) -> None:
        """Switch to a new configuration."""
        self.tracker.switch(configuration, self.log.last_index())


def payload_size(entries: tuple[Entry, ...] | list[Entry]) -> int:
    """Return the size of the entries' data only, so that empty entries never hit a limit."""
    size = 0
    for entry in entries:  # `sum` with a generator is 4x slower for the usual single entry
        size += len(entry.data)
    return size
