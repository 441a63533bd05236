"""`skep cluster status`: the Raft status of every manager."""

from __future__ import annotations

import asyncio

from msgspec.structs import replace

from manager.raft.core.managers import RaftMember
from manager.raft.member_status import RaftMemberStatus
from manager.routing.env import ManagerEnv
from skep.api.errors import SkepError
from skep.api.types.monitoring.cluster_status import ClusterStatus, ManagerReport

_STALLED = "it answers, but applies no changes: see its log, its disk and its link to the leader"


async def get_cluster_status(env: ManagerEnv) -> ClusterStatus:
    """Return the status of all managers. An unresponsive manager times out after 2 s."""
    members = await env.members.list_from_leader()
    local = env.statuses.local_status()
    statuses = await asyncio.gather(*(_query_status(env, member, local) for member in members))
    received = [status for status in statuses if isinstance(status, RaftMemberStatus)]
    max_commit_index = max((status.commit_index for status in received), default=0)
    leader_id = next((member.node_id for member in members if member.raft_id == local.leader), "")
    saturated_peers = {peer for status in received for peer in status.saturated_peers}
    reports = [
        _build_report(env, member, status, max_commit_index, leader_id, saturated_peers)
        for member, status in zip(members, statuses, strict=True)
    ]
    voter_reachability = [report.IsReachable for report in reports if report.IsVoter]
    return ClusterStatus(
        ClusterID=next((cluster.id for cluster in env.store.view().clusters), ""),
        NodeID=local.node_id,
        LeaderID=leader_id,
        Term=local.term,
        HasQuorum=bool(leader_id) and sum(voter_reachability) > len(voter_reachability) // 2,
        Schema=env.store.view().schema,
        Members=reports,
    )


async def _query_status(
    env: ManagerEnv, member: RaftMember, local: RaftMemberStatus
) -> RaftMemberStatus | SkepError:
    if member.raft_id == local.raft_id:
        return local
    try:
        return await env.statuses.remote_status(member.address)
    except SkepError as error:
        return error


def _build_report(
    env: ManagerEnv,
    member: RaftMember,
    status: RaftMemberStatus | SkepError,
    max_commit_index: int,
    leader_id: str,
    saturated_peers: set[int],
) -> ManagerReport:
    node = env.store.view().nodes.get(member.node_id)
    report = ManagerReport(
        NodeID=member.node_id,
        Hostname="" if node is None else node.description.Hostname,
        Address=member.address,
        RaftID=member.raft_id,
        IsLeader=member.node_id == leader_id,
        IsVoter=not member.is_learner,
        IsReachable=False,
    )
    if isinstance(status, SkepError):
        return replace(report, Error=status.message)
    is_stalled = member.is_stalled or (status.is_disk_hung and not report.IsLeader)
    return replace(
        report,
        IsReachable=not is_stalled,
        IsStalled=is_stalled,
        Error=_STALLED if is_stalled else "",
        Term=status.term,
        CommitIndex=status.commit_index,
        AppliedIndex=status.applied_index,
        Lag=max(max_commit_index - status.applied_index, 0),
        Version=status.version,
        Schema=status.schema,
        AutoUnlockError=status.auto_unlock_error,
        LagSeconds=round(status.lag_s, 3),
        IsOverloaded=status.is_overloaded,
        RoundTripSeconds=round(status.leader_round_trip_s, 4),
        IsLinkSaturated=member.raft_id in saturated_peers,
        DeposedSecondsAgo=[round(age_s, 1) for age_s in status.deposition_ages_s],
        IsDiskHung=status.is_disk_hung,
    )
