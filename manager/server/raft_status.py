"""Report the managers' membership, status and leadership, as the local Raft node sees them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence

from manager.dispatcher.core.session_info import FOLLOWER_WEIGHT, WeightedPeer
from manager.overload.core.lag import LagMeter
from manager.raft.core.managers import RaftMember
from manager.raft.member_status import RaftMemberStatus
from manager.raft.node import RaftNode
from manager.server.manager_client import ManagerClient
from manager.state.cluster_clock import ClusterClock
from manager.state.core.migrate import SCHEMA
from skep.api.errors import Unavailable
from skep.process.version import installed_version

_BUSY_STATUS_TIMEOUT_S = 10.0
_RECENT_CONTACT_S = 1.0


class RaftStatusView:
    """Implements `RaftMembers`, `StatusSource` and `LeadershipTerms`."""

    def __init__(
        self,
        node_id: str,
        consensus: RaftNode,
        client: ManagerClient,
        get_auto_unlock_error: Callable[[], str],
        meter: LagMeter,
        clock: ClusterClock,
    ) -> None:
        self._clock = clock
        self._meter = meter
        self._node_id = node_id
        self._consensus = consensus
        self._client = client
        self._get_auto_unlock_error = get_auto_unlock_error

    def list_local(self) -> Sequence[RaftMember]:
        """Return the members in this manager's log, including learners."""
        return self._consensus.membership.list_local()

    def unreachable_managers(self) -> Collection[str]:
        """Return the node ids of the members that this manager, as leader, cannot reach."""
        return {member.node_id for member in self.list_local() if member.is_reachable is False}

    async def list_from_leader(self) -> Sequence[RaftMember]:
        """Return the leader's member list, or the local list if the leader does not respond."""
        address = self._consensus.leader_address
        if self._consensus.is_leader or address is None:
            return self.list_local()
        try:
            return await self._client.members(address)
        except Unavailable:
            return self.list_local()

    async def remove(self, raft_id: int) -> None:
        """Remove a member."""
        await self._consensus.membership.remove(raft_id)

    async def transfer_leadership(self) -> None:
        """Transfer leadership to another member."""
        await self._consensus.membership.transfer_leadership()

    def local_status(self) -> RaftMemberStatus:
        """Return this manager's status."""
        status = self._consensus.status()
        return RaftMemberStatus(
            node_id=self._node_id,
            raft_id=status.raft_id,
            term=status.term,
            leader=status.leader_state.leader,
            commit_index=status.commit_index,
            applied_index=status.applied_index,
            version=installed_version(),
            schema=SCHEMA,
            auto_unlock_error=self._get_auto_unlock_error(),
            lag_s=self._meter.lag_s,
            is_overloaded=self._meter.is_overloaded,
            leader_round_trip_s=status.leader_round_trip_s,
            saturated_peers=status.saturated_peers,
            deposition_ages_s=status.deposition_ages_s,
            time_ns=self._clock.now_ns() if self._clock.is_trusted else 0,
            is_disk_hung=status.is_disk_hung,
        )

    async def remote_status(self, address: str) -> RaftMemberStatus:
        """Return the status of the manager at `address`; retry once if it is alive but slow."""
        try:
            return await self._client.status(address)
        except Unavailable:
            if not self._has_recent_contact(address):
                raise
        return await self._client.status(address, _BUSY_STATUS_TIMEOUT_S)

    def _has_recent_contact(self, address: str) -> bool:
        """Return whether Raft messages still arrive from the manager at this address."""
        max_age_s = _RECENT_CONTACT_S + self._meter.lag_s
        return any(
            self._consensus.inbound.had_contact_within(member.raft_id, max_age_s)
            for member in self.list_local()
            if member.address == address
        )

    def leader(self) -> WeightedPeer | None:
        """Return the leader's node id and address, to redirect agents to; None if unknown."""
        leader_id = self._consensus.status().leader_state.leader
        for member in self.list_local():
            if member.raft_id == leader_id:
                return WeightedPeer(member.node_id, member.address, FOLLOWER_WEIGHT)
        return None

    async def wait_elected(self) -> int:
        """Wait until this manager is the leader; return the term."""
        async for state in self._consensus.watch_leader():
            if state.is_ready_leader:
                return state.term
        raise AssertionError

    async def wait_deposed(self, term: int) -> None:
        """Wait until this manager is no longer the leader of this term."""
        async for state in self._consensus.watch_leader():
            if not state.is_ready_leader or state.term != term:
                return
