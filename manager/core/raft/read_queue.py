"""ReadIndex requests that wait for a quorum to confirm the leader (etcd's readOnly)."""

from __future__ import annotations

from manager.core.raft.messages import Message


class WaitingRead:
    """A ReadIndex request, with the commit index at its arrival and the heartbeat acks received."""

    __slots__ = ("acks", "index", "request")

    def __init__(self, request: Message, index: int, leader: int) -> None:
        self.request = request
        self.index = index
        self.acks = {leader: True}


class ReadQueue:
    """Pending reads in arrival order. Heartbeats carry a read's number, and the replies echo it.

    The leader assigns these numbers, because two members may send the same request context.
    """

    __slots__ = ("_next", "before_first_commit", "waiting")

    def __init__(self) -> None:
        self._next = 1
        self.before_first_commit: list[Message] = []
        self.waiting: dict[int, WaitingRead] = {}

    def add(self, request: Message, index: int, leader: int) -> bytes:
        """Queue a read; return the context for the heartbeats that confirm it."""
        number = self._next
        self._next += 1
        self.waiting[number] = WaitingRead(request, index, leader)
        return number.to_bytes(8, "big")

    def last_context(self) -> bytes:
        """Return the context that confirms all waiting reads, b"" if there are none."""
        return (self._next - 1).to_bytes(8, "big") if self.waiting else b""

    def acknowledge(self, context: bytes, sender: int) -> WaitingRead | None:
        """Record a member's reply to a read's heartbeat; return the read if it still waits."""
        read = self.waiting.get(int.from_bytes(context, "big"))
        if read:
            read.acks[sender] = True
        return read

    def release(self, context: bytes) -> list[WaitingRead]:
        """Remove and return a confirmed read and all earlier ones."""
        last = int.from_bytes(context, "big")
        confirmed = [number for number in self.waiting if number <= last]
        return [self.waiting.pop(number) for number in confirmed]
