"""A simulated network that drops, duplicates, delays and partitions messages."""

from __future__ import annotations

import heapq
from dataclasses import dataclass
from random import Random

from manager.raft.core.messages import Message, MessageKind


@dataclass(frozen=True, slots=True)
class NetworkConditions:
    """Fault probabilities from 0 to 1, and the delay in units of time."""

    loss: float = 0.0
    duplication: float = 0.0
    delay: int = 3
    reordering: float = 0.0  # the probability of a much longer delay


RELIABLE = NetworkConditions()


class Network:
    """Messages in flight, by arrival time."""

    def __init__(self, random: Random, conditions: NetworkConditions) -> None:
        self._random = random
        self._in_flight: list[tuple[int, int, Message]] = []
        self._count = 0
        self.conditions = conditions
        self.cut: set[tuple[int, int]] = set()

    def send(self, now: int, message: Message) -> bool:
        """Send a message; return False if the sender may notice that it is lost."""
        if (message.sender, message.to) in self.cut:
            return False
        conditions = self.conditions
        if self._random.random() < conditions.loss:
            return False
        # A duplicated proposal would be two proposals, so the transport must never resend one.
        may_duplicate = message.kind is not MessageKind.PROPOSE
        copies = 2 if may_duplicate and self._random.random() < conditions.duplication else 1
        for _ in range(copies):
            delay = 1 + self._random.randrange(conditions.delay)
            if self._random.random() < conditions.reordering:
                delay *= 20
            self._count += 1
            heapq.heappush(self._in_flight, (now + delay, self._count, message))
        return True

    def arrived(self, now: int) -> list[Message]:
        """Return the messages that are due; `reaches` decides whether each is delivered."""
        messages: list[Message] = []
        while self._in_flight and self._in_flight[0][0] <= now:
            messages.append(heapq.heappop(self._in_flight)[2])
        return messages

    def drop_messages_from(self, sender: int) -> None:
        """Lose a member's messages in flight, as the boot of its machine does."""
        self._in_flight = sorted(item for item in self._in_flight if item[2].sender != sender)

    def reaches(self, message: Message) -> bool:
        """Return whether a message reaches its receiver: the link may have been cut meanwhile."""
        return (message.sender, message.to) not in self.cut
