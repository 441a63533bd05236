"""Raft membership changes: add learners, promote them, update addresses, and remove members."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

import structlog

from manager.raft.core.errors import ChangePending, ProposalDropped
from manager.raft.core.messages import NONE, ConfChange, ConfChangeKind, ConfChangeSingle
from manager.raft.core.raft import Raft
from manager.raft.core.stalls import StallDetector
from manager.raft.core.status import MemberStatus, PeerStatus, ProgressState
from manager.raft.inbound import PeerReceiver
from manager.raft.leader_tracker import LeaderTracker
from manager.raft.members import MemberAddress, MemberTable, RaftMember, encode_members
from manager.raft.proposals import NotDone, NotLeader, OutcomeUnknown, PendingProposals
from manager.raft.settings import ConsensusSettings
from skep.api.cluster_errors import QuorumLoss
from skep.api.errors import Conflict, NotFound, Unavailable
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_CHECK_INTERVAL_S = 0.2
_CHANGE_TIMEOUT_S = 5.0


class MembershipManager:
    """Implements `RaftMembers`, except `list_from_leader`, which queries the leader."""

    def __init__(
        self,
        *,
        local_member: MemberAddress,
        raft_id: int,
        raft: Raft,
        proposals: PendingProposals,
        leadership: LeaderTracker,
        inbound: PeerReceiver,
        member_table: Callable[[], MemberTable],
        wake: Callable[[], None],
        count_bytes_after: Callable[[int], int],
        get_election_timeout_s: Callable[[], float],
        clock: Clock,
        settings: ConsensusSettings,
    ) -> None:
        self._local_member = local_member
        self._raft_id = raft_id
        self._raft = raft
        self._proposals = proposals
        self._leadership = leadership
        self._inbound = inbound
        self._member_table = member_table
        self._wake = wake
        self._count_bytes_after = count_bytes_after
        self._get_election_timeout_s = get_election_timeout_s
        self._clock = clock
        self._settings = settings
        self._conf_change_lock = asyncio.Lock()
        self._change_due = asyncio.Event()
        self._stalls = StallDetector()
        self._elected_s = 0.0
        self._transfer_end_s = float("-inf")

    def on_elected(self) -> None:
        """Record the election time: until peers respond, their reachability is unknown."""
        self._elected_s = self._clock.now_s()

    def record_progress(self, extension_s: float) -> None:
        """Sample the followers' progress, and wake `run`. `extension_s` allows for slow links."""
        status = self._raft.status()
        self._stalls.record(status, self._clock.now_s(), extension_s)
        if self._find_due_change(status):
            self._change_due.set()

    @property
    def is_transferring(self) -> bool:
        """Whether this member has recently started a leadership transfer."""
        return self._clock.now_s() < self._transfer_end_s

    @property
    def removed(self) -> frozenset[int]:
        """The Raft ids of the removed members."""
        return self._member_table().removed

    def list_local(self) -> Sequence[RaftMember]:
        """Return the members in this manager's log; only the leader knows their progress."""
        status = self._raft.status()
        return [
            RaftMember(
                raft_id=raft_id,
                node_id=member.node_id,
                address=self._inbound.address(raft_id) or member.address,
                is_leader=raft_id == status.soft_state.leader,
                is_reachable=self._reachability(raft_id) if status.peers else None,
                is_stalled=raft_id in self._stalls.stalled,
                is_learner=raft_id in status.conf.learners,
                match_index=status.peers[raft_id].match if raft_id in status.peers else 0,
            )
            for raft_id, member in sorted(self._member_table().members.items())
        ]

    def resolve(self, raft_id: int) -> str:
        """Return a member's address. Errors: NotFound."""
        address = self._inbound.address(raft_id)
        if address is None:
            raise NotFound(f"no raft member has the id {raft_id}")
        return address

    async def add(self, raft_id: int, member: MemberAddress) -> None:
        """Add a learner, replacing the node's previous Raft member if it has one.

        Idempotent. Errors: NotLeader, NotDone, OutcomeUnknown, Conflict.
        """
        member_table = self._member_table()
        if raft_id in member_table.removed:
            raise Conflict(f"raft member {raft_id} was removed: join with a new one")
        previous_id = member_table.find_raft_id(member.node_id)
        if previous_id == raft_id and member_table.members[raft_id] == member:
            return
        if previous_id is not None and previous_id != raft_id:
            await self.remove(previous_id)
        kind = ConfChangeKind.UPDATE if previous_id == raft_id else ConfChangeKind.ADD_LEARNER
        await self._commit_conf_change(kind, raft_id, member)

    async def remove(self, raft_id: int) -> None:
        """Remove a member. Does nothing if it is not a member.

        A leader asked to remove itself transfers leadership and raises NotLeader. Otherwise, in a
        two-member cluster, the remaining member might never learn that it is the only voter.
        Errors:  QuorumLoss if too few of the remaining voters are reachable;
                 NotLeader, NotDone, also while another change is under way; OutcomeUnknown.
        """
        if not self._leadership.state.is_ready_leader:
            raise NotLeader
        if raft_id not in self._member_table().members:
            return
        while not self._keeps_quorum_without(raft_id):
            if not self._is_newly_elected:
                raise QuorumLoss
            await self._clock.sleep(_CHECK_INTERVAL_S)
        if raft_id == self._raft_id:
            await self.transfer_leadership()
            raise NotLeader
        await self._commit_conf_change(ConfChangeKind.REMOVE, raft_id, None)

    def is_replaceable_leader(self) -> bool:
        """Return whether this member leads, and the others can elect a leader without its vote."""
        status = self._raft.status()
        others = [voter for voter in status.conf.voters if voter != self._raft_id]
        has_quorum = sum(map(self._is_reachable, others)) > len(status.conf.voters) // 2
        return bool(status.peers) and has_quorum

    async def transfer_leadership(self, rank: int = 0) -> None:
        """Transfer leadership to a voter; rank 0 is the most up-to-date. Errors: Unavailable."""
        status = self._raft.status()
        if not status.peers:
            return
        candidates = [
            (peer.match, raft_id)
            for raft_id, peer in status.peers.items()
            if raft_id != self._raft_id and not peer.is_learner and self._is_reachable(raft_id)
        ]
        if not candidates:
            raise Unavailable("no other manager can lead")
        _, transferee = sorted(candidates, reverse=True)[rank % len(candidates)]
        self._transfer_end_s = self._clock.now_s() + self._contact_timeout_s
        self._raft.transfer_leader(transferee)
        self._wake()
        try:
            async with asyncio.timeout(self._contact_timeout_s):
                async for state in self._leadership.changes():
                    if state.leader not in {NONE, self._raft_id}:
                        return
        except TimeoutError as error:
            raise Unavailable("no other manager took over leadership") from error

    async def run(self) -> None:
        """While leader, promote caught-up learners, and commit members' new addresses."""
        while True:
            await self._change_due.wait()
            self._change_due.clear()
            try:
                if change := self._find_due_change(self._raft.status()):
                    await self._commit_conf_change(*change)
            except (Conflict, Unavailable) as error:
                log.debug("raft.change_later", reason=str(error))

    def _find_due_change(
        self, status: MemberStatus
    ) -> tuple[ConfChangeKind, int, MemberAddress | None] | None:
        if not self._leadership.state.is_ready_leader or self._conf_change_lock.locked():
            return None
        for raft_id, peer in status.peers.items():
            if peer.is_learner and self._is_caught_up(raft_id, peer, status.last_index):
                return ConfChangeKind.ADD_VOTER, raft_id, None
        addresses = self._inbound.changed_addresses() | {self._raft_id: self._local_member.address}
        for raft_id, member in self._member_table().members.items():
            if (address := addresses.get(raft_id, member.address)) != member.address:
                return ConfChangeKind.UPDATE, raft_id, MemberAddress(member.node_id, address)
        return None

    def _is_caught_up(self, raft_id: int, peer: PeerStatus, last_index: int) -> bool:
        return (
            peer.state is ProgressState.REPLICATE
            and peer.match + self._settings.promote_lag >= last_index
            and self._count_bytes_after(peer.match) <= self._settings.promote_lag_bytes
            and self._is_reachable(raft_id)
        )

    async def _commit_conf_change(
        self, kind: ConfChangeKind, raft_id: int, member: MemberAddress | None
    ) -> None:
        """Propose a conf change and wait until it is applied. Changes run one at a time."""
        change = ConfChange(
            changes=(ConfChangeSingle(kind=kind, id=raft_id),),
            context=encode_members({raft_id: member}) if member else b"",
        )
        async with self._conf_change_lock:
            if not self._leadership.state.is_ready_leader:
                raise NotLeader
            try:
                async with asyncio.timeout(_CHANGE_TIMEOUT_S):
                    await self._propose(change)
            except TimeoutError as error:
                raise OutcomeUnknown from error
        log.info("raft.member_changed", change=kind.name, raft_id=raft_id)

    async def _propose(self, change: ConfChange) -> None:
        try:
            entry_id = self._raft.propose_conf_change(change)
        except (ProposalDropped, ChangePending) as error:
            raise NotDone(error.message) from error
        assert entry_id is not None, "proposals are not forwarded"
        self._wake()
        await self._proposals.wait(entry_id)

    def _keeps_quorum_without(self, raft_id: int) -> bool:
        """Return whether the remaining members keep a quorum of reachable voters."""
        voters = self._raft.status().conf.voters
        if raft_id not in voters:
            return True
        remaining = [voter for voter in voters if voter != raft_id]
        reachable_count = sum(self._is_reachable(voter) for voter in remaining)
        return bool(remaining) and reachable_count >= len(remaining) // 2 + 1

    def _reachability(self, raft_id: int) -> bool | None:
        """Return whether a member is reachable; None if unknown just after an election."""
        return self._is_reachable(raft_id) or (None if self._is_newly_elected else False)

    def _is_reachable(self, raft_id: int) -> bool:
        """Return whether a member counts towards a quorum: it answers, and applies the log."""
        has_contact = self._inbound.had_contact_within(raft_id, self._contact_timeout_s)
        return raft_id == self._raft_id or (has_contact and raft_id not in self._stalls.stalled)

    @property
    def _is_newly_elected(self) -> bool:
        return self._clock.now_s() - self._elected_s < self._contact_timeout_s

    @property
    def _contact_timeout_s(self) -> float:
        """Time without a message after which a member counts as unreachable."""
        return 2 * self._get_election_timeout_s()
