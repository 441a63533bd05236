"""A simulated cluster: members, clients and faults, all driven by one seed."""

from __future__ import annotations

from random import Random

import msgspec

from manager.raft.core.messages import ConfState, Message, MessageKind, Snapshot, SnapshotMeta
from manager.raft.core.status import RaftRole
from tests.sim.schedule.clients import Clients
from tests.sim.schedule.disk import Disk
from tests.sim.schedule.faults import Faults
from tests.sim.schedule.machine import MachineState
from tests.sim.schedule.member import Member
from tests.sim.schedule.network import Network
from tests.sim.schedule.old_disks import OldDisks
from tests.sim.schedule.oracle import InvariantViolation, Oracle
from tests.sim.schedule.plan import Plan

_TICK = 10  # units of time, plus or minus clock skew
_SETTLE_UNITS = 12_000
# Members start from a common snapshot, as after a restart of the cluster.
_FIRST_STATE = msgspec.msgpack.encode(MachineState(index=1))


class Cluster:
    """A run of one plan with one seed; equal arguments give equal runs."""

    def __init__(self, seed: int, plan: Plan) -> None:
        self._random = Random(seed)
        self._plan = plan
        self.oracle = Oracle()
        self._network = Network(self._random, plan.conditions)
        self._now = 0
        self._members: dict[int, Member] = {}
        self._next_tick: dict[int, int] = {}
        self._period: dict[int, int] = {}
        self._faults = Faults(self._random, plan, self._network, self._members)
        self.old_disks = OldDisks(self._random, self._network, self.oracle, self._members)
        self._clients = Clients(
            self._random, plan.probabilities, self.oracle, lambda: self._add(None)
        )
        conf = ConfState(voters=tuple(range(1, plan.members + 1)))
        first = Snapshot(SnapshotMeta(index=1, term=1, conf=conf), _FIRST_STATE)
        self.oracle.begin(1, b"", conf)
        for _ in conf.voters:
            self._add(first)

    def run(self) -> None:
        """Run the plan, then end the faults. Errors: InvariantViolation, AssertionError."""
        for _ in range(self._plan.units):
            self._faults.inject()
            if (chance := self._plan.probabilities.old_disk) and self._random.random() < chance:
                self.old_disks.strike()
            up = [member for member in self._members.values() if member.is_up]
            if up:
                self._clients.send_requests(up)
            self._advance_time()
        self._settle()

    def _settle(self) -> None:
        """End all faults; then a leader must emerge, make progress, and all members must agree."""
        key: bytes | None = None
        for _ in range(_SETTLE_UNITS):
            self._faults.end()
            self._advance_time()
            leader = self._leader()
            if leader is not None and key is None:
                key = self._clients.propose(leader, b"last")
            if key is not None and self._is_applied_everywhere(key):
                self._check_end()
                return
            if self._now % 500 == 0:
                key = None  # it may have been lost with its leader
        raise InvariantViolation("no agreement after the faults ended")

    def _add(self, first: Snapshot | None) -> int:
        number = len(self._members) + 1
        random = Random(self._random.random())
        member = Member(number, Disk(first), self._plan.driver, self.oracle, random, self._send)
        self._members[number] = member
        self._period[number] = self._random.randint(_TICK - 2, _TICK + 3)
        self._next_tick[number] = self._now + self._random.randrange(_TICK)
        member.start()
        return number

    def _advance_time(self) -> None:
        self._now += 1
        random = self._random.random
        for message in self._network.arrived(self._now):
            self._deliver(message)
        for number, member in list(self._members.items()):
            if self._now >= self._next_tick[number]:
                self._next_tick[number] = self._now + self._period[number]
                member.tick()
            for _ in range(3):
                if random() < 0.8:
                    member.work()

    def _deliver(self, message: Message) -> None:
        receiver = self._members[message.to]
        sender = self._members[message.sender].raft
        is_delivered = receiver.is_up and self._network.reaches(message)
        if message.kind is MessageKind.SNAPSHOT and sender is not None:
            sender.report_snapshot(message.to, is_delivered)
        if is_delivered:
            receiver.deliver(message)

    def _send(self, message: Message) -> None:
        if self._network.send(self._now, message):
            return
        sender = self._members[message.sender].raft
        if sender is None:
            return
        if message.kind is MessageKind.SNAPSHOT:
            sender.report_snapshot(message.to, False)  # noqa: FBT003 - the core's signature
        elif self._random.random() < 0.5:
            sender.report_unreachable(message.to)

    def _leader(self) -> Member | None:
        leading = [m for m in self._members.values() if m.is_up and m.role is RaftRole.LEADER]
        return max(leading, key=lambda m: m.machine.state.index, default=None)

    def _current_members(self) -> list[Member]:
        conf = self.oracle.conf_at(self.oracle.last_committed)
        numbers = [*conf.voters, *conf.voters_outgoing, *conf.learners]
        return [self._members[number] for number in numbers]

    def _is_applied_everywhere(self, key: bytes) -> bool:
        return all(key in member.machine.state.keys for member in self._current_members())

    def _check_end(self) -> None:
        # All members share one history, but some have applied more of it.
        furthest = max(self._current_members(), key=lambda member: member.machine.state.index)
        keys = furthest.machine.state.keys
        lost = self.oracle.acknowledged - keys
        if lost:
            raise InvariantViolation(f"acknowledged and lost: {sorted(lost)}")
        wrongly_applied = self._clients.refused & keys
        if wrongly_applied:
            raise InvariantViolation(f"refused and applied anyway: {sorted(wrongly_applied)}")
