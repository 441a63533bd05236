"""The fault "old disk": a member boots from an earlier copy of its disk.

No protocol survives that at every moment. The claim is that all invariants hold if the member
first hears from the current leader, whatever happens afterwards.
"""

from __future__ import annotations

from random import Random

from manager.raft.core import replication
from manager.raft.core.status import RaftRole
from manager.raft.core.storage import MemoryLog
from tests.sim.schedule.member import Member
from tests.sim.schedule.network import Network
from tests.sim.schedule.oracle import Oracle

_STEPS_TO_STORE = 50


class OldDisks:
    """Copies members' disks, and sets them back."""

    def __init__(
        self, random: Random, network: Network, oracle: Oracle, members: dict[int, Member]
    ) -> None:
        self.count = 0
        self._random = random
        self._network = network
        self._oracle = oracle
        self._members = members
        self._copies: dict[int, MemoryLog] = {}

    def strike(self) -> None:
        """Copy a random member's disk, or set it back to its last copy."""
        member = self._random.choice([*self._members.values()])
        if member.number not in self._copies or self._random.random() < 0.2:
            self._copies[member.number] = member.disk.copy()
        elif leader := self._find_leader_of(member):
            self._set_back(member, leader)

    def _set_back(self, member: Member, leader: Member) -> None:
        self.count += 1
        member.crash(0)
        member.disk.replace(self._copies[member.number])
        self._network.drop_messages_from(member.number)
        self._oracle.record_old_disk(member.number)
        member.start()
        member.raft.report_boot(delay_ticks=0)
        state = leader.raft._state
        replication.send_heartbeat(state, member.number, b"")
        member.deliver(state.outbox.pop())
        for _ in range(_STEPS_TO_STORE):
            member.work()
        member.disk.sync()

    def _find_leader_of(self, member: Member) -> Member | None:
        """Return another member that leads the newest term, and has committed in it."""
        for leader in self._members.values():
            state = leader.raft and leader.raft._state
            if leader is member or not state or state.role is not RaftRole.LEADER:
                continue
            peers = state.tracker.peers
            if (
                state.term == self._oracle.last_term
                and state.has_committed_in_term()
                and {leader.number, member.number} <= peers.keys()
                # Otherwise the only copy of an entry may be lost, and the member waits for it.
                and peers[leader.number].match >= peers[member.number].match
            ):
                return leader
        return None
