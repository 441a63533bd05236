"""ReadIndex requests that wait for a quorum to confirm the leader (etcd's readOnly)."""

from __future__ import annotations

from manager.raft.core.messages import Message


class PendingRead:
    """A ReadIndex request, with the commit index at its arrival and the heartbeat acks received."""

    __slots__ = ("acks", "index", "request")

    def __init__(self, request: Message, index: int, leader: int) -> None:
        self.request = request
        self.index = index
        self.acks = {leader: True}


class ReadQueue:
    """Pending reads in arrival order. Heartbeats and their replies carry a sequence number.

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
