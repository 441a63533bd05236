"""Simulated clients: they send proposals, reads, configuration changes and leader transfers."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from manager.raft.core.errors import ChangeRefused, ProposalDropped
from manager.raft.core.messages import (
    ConfChange,
    ConfChangeKind,
    ConfChangeSingle,
    ConfChangeTransition,
    ConfState,
)
from manager.raft.core.status import RaftRole
from tests.sim.schedule.member import Member
from tests.sim.schedule.oracle import Oracle
from tests.sim.schedule.plan import Probabilities


class Clients:
    """All clients; `refused` are the keys of proposals that were certainly not accepted."""

    def __init__(
        self,
        random: Random,
        probabilities: Probabilities,
        oracle: Oracle,
        new_member: Callable[[], int],
    ) -> None:
        self._random = random
        self._probabilities = probabilities
        self._oracle = oracle
        self._new_member = new_member
        self._request_count = 0
        self.refused: set[bytes] = set()

    def send_requests(self, up: list[Member]) -> None:
        """Send this time unit's random requests; `up` are the running members."""
        if self._happens(self._probabilities.proposal):
            self.propose(self._random.choice(up), b"x" * self._random.randrange(120))
        if self._happens(self._probabilities.read):
            self._read(self._random.choice(up))
        if self._happens(self._probabilities.change):
            self._change(self._random.choice(up))
        if self._happens(self._probabilities.transfer):
            for member in up:
                if member.raft is not None and member.role is RaftRole.LEADER:
                    member.raft.transfer_leader(self._random.choice(up).number)

    def propose(self, member: Member, data: bytes) -> bytes | None:
        """Propose; return the key, None if it was refused."""
        assert member.raft is not None
        key = self._next_key()
        try:
            member.raft.propose(data, key)
        except ProposalDropped:
            self.refused.add(key)
            return None
        member.own_keys.add(key)
        return key

    def _read(self, member: Member) -> None:
        assert member.raft is not None
        context = self._next_key()
        member.reads[context] = self._oracle.last_committed
        try:
            member.raft.read_index(context)
        except ProposalDropped:
            del member.reads[context]

    def _change(self, member: Member) -> None:
        assert member.raft is not None
        count = self._random.choice([1, 1, 1, 2])
        conf = member.machine.conf
        steps = tuple(self._random_change_step(conf) for _ in range(count))
        if len({step.id for step in steps}) < count:
            return
        transition = self._random.choice([ConfChangeTransition.AUTO, ConfChangeTransition.IMPLICIT])
        key = self._next_key()
        try:
            member.raft.propose_conf_change(ConfChange(steps, transition), key)
        except (ProposalDropped, ChangeRefused):
            self.refused.add(key)

    def _random_change_step(self, conf: ConfState) -> ConfChangeSingle:
        voters, learners = conf.voters, conf.learners
        if len(voters) > 1 and self._happens(0.4):
            return ConfChangeSingle(ConfChangeKind.REMOVE, self._random.choice(voters))
        if learners and self._happens(0.6):
            return ConfChangeSingle(ConfChangeKind.ADD_VOTER, self._random.choice(learners))
        if len(voters) > 2 and self._happens(0.2):
            return ConfChangeSingle(ConfChangeKind.ADD_LEARNER, self._random.choice(voters))
        kind = ConfChangeKind.ADD_LEARNER if self._happens(0.5) else ConfChangeKind.ADD_VOTER
        return ConfChangeSingle(kind, self._new_member())

    def _next_key(self) -> bytes:
        self._request_count += 1
        return b"%d" % self._request_count

    def _happens(self, probability: float) -> bool:
        return self._random.random() < probability
