"""A manually driven cluster: every message waits until the test delivers it."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from random import Random

import msgspec

from manager.raft.core.messages import ConfState, Message, MessageKind, Snapshot, SnapshotMeta
from manager.raft.core.raft import Raft
from manager.raft.core.status import RaftRole
from tests.sim.schedule.disk import Disk
from tests.sim.schedule.machine import MachineState
from tests.sim.schedule.member import DriverOptions, Member
from tests.sim.schedule.oracle import Oracle

MessageFilter = Callable[[Message], bool]

_ROUNDS = 200
_SILENCE_TICKS = 25  # two checks of the quorum
_ELECTION = frozenset(
    {
        MessageKind.PRE_VOTE,
        MessageKind.PRE_VOTE_REPLY,
        MessageKind.VOTE,
        MessageKind.VOTE_REPLY,
    }
)


class ManualCluster:
    """Members 1 to `count`, with an oracle that checks the invariants."""

    def __init__(self, count: int) -> None:
        self.oracle = Oracle()
        self.waiting: list[Message] = []
        conf = ConfState(voters=tuple(range(1, count + 1)))
        state = msgspec.msgpack.encode(MachineState(index=1))
        first = Snapshot(SnapshotMeta(index=1, term=1, conf=conf), state)
        self.oracle.begin(1, b"", conf)
        self.members = {
            number: Member(
                number, Disk(first), DriverOptions(snapshot_every=1000), self.oracle,
                Random(number), self.waiting.append,
            )
            for number in conf.voters
        }  # fmt: skip
        for member in self.members.values():
            member.start()

    def elect(self, candidate: int, voters: Iterable[int]) -> None:
        """Elect a candidate with these voters; only election messages are delivered."""
        participants = {candidate, *voters}
        for number in participants:
            self._drop_leader(number)
        self.waiting.clear()
        for _ in range(3):  # it may have to learn of newer terms first
            if self.members[candidate].role is not RaftRole.LEADER:
                self._raft(candidate).campaign()
                self.run(lambda m: {m.sender, m.to} <= participants and m.kind in _ELECTION)
        assert self.members[candidate].role is RaftRole.LEADER

    def send_heartbeats(self, leader: int) -> None:
        """Make a leader send heartbeats; the replies show which members lack entries."""
        self._raft(leader).tick()

    def last_index(self, number: int) -> int:
        """Return the end of a member's log."""
        return self._raft(number).status().last_index

    def propose(self, leader: int, data: bytes) -> None:
        """Let a leader append an entry."""
        self._raft(leader).propose(data)
        self._work()

    def run(self, passes: MessageFilter) -> None:
        """Deliver the messages that pass the filter until none is left; drop the others."""
        for _ in range(_ROUNDS):
            self._work()
            delivered = [message for message in self.waiting if passes(message)]
            self.waiting.clear()
            if not delivered:
                return
            for message in delivered:
                self.members[message.to].deliver(message)

    def deliver(self, message: Message) -> None:
        """Deliver one message that a test kept."""
        self.members[message.to].deliver(message)
        self._work()

    def _work(self) -> None:
        for member in self.members.values():
            for _ in range(20):
                member.work()

    def _drop_leader(self, number: int) -> None:
        """Make a leader step down for lack of a quorum, or a follower forget its leader."""
        raft = self._raft(number)
        if self.members[number].role is RaftRole.LEADER:
            for _ in range(_SILENCE_TICKS):
                raft.tick()
        raft.forget_leader()
        self._work()

    def _raft(self, number: int) -> Raft:
        raft = self.members[number].raft
        assert raft is not None
        return raft
