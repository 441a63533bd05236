"""Status of the managers, for operators."""

from __future__ import annotations

import asyncio

from msgspec import Struct
from msgspec.structs import replace

from api.errors import SkepError
from manager.cluster.manager_env import ManagerEnv
from manager.core.member import RaftMember
from manager.ports.manager_status import LocalStatus


class ManagerReport(Struct, frozen=True, kw_only=True):
    """One manager. Unknown values are 0; Error has the reason.

    Lag:     log entries by which it is behind the most advanced manager.
    Schema:  the newest schema of the cluster's state that it can read.
    """

    NodeID: str
    Hostname: str
    Address: str
    RaftID: int
    IsLeader: bool
    IsVoter: bool
    IsReachable: bool
    Term: int = 0
    CommitIndex: int = 0
    AppliedIndex: int = 0
    Lag: int = 0
    Version: str = ""
    Schema: int = 0
    Error: str = ""


class ClusterStatus(Struct, frozen=True, kw_only=True):
    """All managers. LeaderID is a node's id, "" for none.

    Schema:  the current schema of the cluster's state.
    """

    ClusterID: str
    NodeID: str
    LeaderID: str
    Term: int
    HasQuorum: bool
    Schema: int
    Members: list[ManagerReport]


async def cluster_status(env: ManagerEnv) -> ClusterStatus:
    """Return the status of all managers. Waits up to two seconds for their responses."""
    members = await env.members.list_from_leader()
    own = env.statuses.local_status()
    statuses = await asyncio.gather(*(_query_status(env, member, own) for member in members))
    newest = max(
        (status.commit_index for status in statuses if isinstance(status, LocalStatus)), default=0
    )
    leader = next((member.node_id for member in members if member.raft_id == own.leader), "")
    voters = [
        isinstance(status, LocalStatus)
        for member, status in zip(members, statuses, strict=True)
        if not member.is_learner
    ]
    return ClusterStatus(
        ClusterID=next((cluster.id for cluster in env.store.view().clusters), ""),
        NodeID=own.node_id,
        LeaderID=leader,
        Term=own.term,
        HasQuorum=bool(leader) and sum(voters) > len(voters) // 2,
        Schema=env.store.view().schema,
        Members=[
            _describe(env, member, status, newest, leader)
            for member, status in zip(members, statuses, strict=True)
        ],
    )


async def _query_status(
    env: ManagerEnv, member: RaftMember, own: LocalStatus
) -> LocalStatus | SkepError:
    if member.raft_id == own.raft_id:
        return own
    try:
        return await env.statuses.remote_status(member.address)
    except SkepError as error:
        return error


def _describe(
    env: ManagerEnv, member: RaftMember, status: LocalStatus | SkepError, newest: int, leader: str
) -> ManagerReport:
    node = env.store.view().nodes.get(member.node_id)
    row = ManagerReport(
        NodeID=member.node_id,
        Hostname="" if node is None else node.description.Hostname,
        Address=member.address,
        RaftID=member.raft_id,
        IsLeader=member.node_id == leader,
        IsVoter=not member.is_learner,
        IsReachable=isinstance(status, LocalStatus),
    )
    if isinstance(status, SkepError):
        return replace(row, Error=status.message)
    return replace(
        row,
        Term=status.term,
        CommitIndex=status.commit_index,
        AppliedIndex=status.applied_index,
        Lag=max(newest - status.applied_index, 0),
        Version=status.version,
        Schema=status.schema,
    )
