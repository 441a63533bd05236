"""Fault injection: crashes, disk failures, partitions and an unreliable network."""

from __future__ import annotations

from random import Random

from tests.sim.schedule.member import Member
from tests.sim.schedule.network import RELIABLE, Network, NetworkConditions
from tests.sim.schedule.plan import Plan


class Faults:
    """Injects random faults into a cluster, one unit of time at a time."""

    def __init__(
        self, random: Random, plan: Plan, network: Network, members: dict[int, Member]
    ) -> None:
        self._random = random
        self._probabilities = plan.probabilities
        self._usual = plan.conditions
        self._network = network
        self._members = members

    def inject(self) -> None:
        """Inject this time unit's faults."""
        self._crash_some()
        self._restart_some()
        self._change_network()
        self._disturb_timers()

    def end(self) -> None:
        """Repair all links and disks, and restart all members."""
        self._network.conditions, self._network.cut = RELIABLE, set()
        for member in self._members.values():
            member.disk.failing = False
            if not member.is_up:
                member.start()

    def _crash_some(self) -> None:
        numbers = list(self._members)
        victims: list[int] = []
        if self._happens(self._probabilities.crash):
            victims = [self._random.choice(numbers)]
        if self._happens(self._probabilities.crash / 8):
            victims = numbers
        for number in victims:
            member = self._members[number]
            member.crash(self._random.randrange(member.disk.unsynced + 1))
        if self._happens(self._probabilities.disk_failure):
            self._members[self._random.choice(numbers)].disk.failing = True

    def _restart_some(self) -> None:
        for member in self._members.values():
            if not member.is_up and self._happens(self._probabilities.restart):
                member.disk.failing = False
                member.start()

    def _disturb_timers(self) -> None:
        """Let members disagree on the time-outs, and report contact with peers that may be dead."""
        chances = self._probabilities
        if not (chances.retiming or chances.contact):
            return
        raft = self._random.choice([*self._members.values()]).raft
        if raft is not None and self._happens(chances.retiming):
            raft.set_timing(self._random.choice([5, 10, 40]), self._random.choice([1, 2]))
        if raft is not None and self._happens(chances.contact):
            raft.report_contact(self._random.choice([*self._members]))

    def _change_network(self) -> None:
        if self._happens(self._probabilities.partition):
            self._partition()
        if self._happens(self._probabilities.heal):
            self._network.cut = set()
        if self._happens(self._probabilities.storm):
            self._network.conditions = NetworkConditions(
                loss=self._random.choice([0.0, 0.1, 0.3]),
                duplication=self._random.choice([0.0, 0.2]),
                delay=self._random.choice([3, 20, 60]),
                reordering=self._random.choice([0.0, 0.05]),
            )
        elif self._happens(self._probabilities.heal):
            self._network.conditions = self._usual

    def _partition(self) -> None:
        """Split the members in two, in one or both directions, or cut single links."""
        side = {number for number in self._members if self._happens(0.5)}
        others = set(self._members) - side
        cut = {(inside, outside) for inside in side for outside in others}
        if self._happens(0.6):
            cut |= {(outside, inside) for inside in side for outside in others}
        if self._happens(0.2):
            cut = {pair for pair in sorted(cut) if self._happens(0.5)}
        self._network.cut = cut

    def _happens(self, probability: float) -> bool:
        return self._random.random() < probability
