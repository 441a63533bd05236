"""Status of the managers, for operators."""

from __future__ import annotations

import asyncio

from msgspec import Struct
from msgspec.structs import replace

from api.errors import SkepError
from manager.cluster.manager_env import ManagerEnv
from manager.core.member import RaftMember
from manager.ports.manager_status import LocalStatus


class MemberStatus(Struct, frozen=True, kw_only=True):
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

    Schema:  the present schema of the cluster's state.
    """

    ClusterID: str
    NodeID: str
    LeaderID: str
    Term: int
    HasQuorum: bool
    Schema: int
    Members: list[MemberStatus]


async def cluster_status(env: ManagerEnv) -> ClusterStatus:
    """Return the status of all managers, each from its own answer. Silent ones take two seconds."""
    members = await env.members.list_from_leader()
    own = env.statuses.local_status()
    answers = await asyncio.gather(*(_ask(env, member, own) for member in members))
    newest = max(
        (each.commit_index for each in answers if isinstance(each, LocalStatus)), default=0
    )
    leader = next((member.node_id for member in members if member.raft_id == own.leader), "")
    voters = [
        isinstance(answer, LocalStatus)
        for member, answer in zip(members, answers, strict=True)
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
            _describe(env, member, answer, newest, leader)
            for member, answer in zip(members, answers, strict=True)
        ],
    )


async def _ask(env: ManagerEnv, member: RaftMember, own: LocalStatus) -> LocalStatus | SkepError:
    if member.raft_id == own.raft_id:
        return own
    try:
        return await env.statuses.remote_status(member.address)
    except SkepError as error:
        return error


def _describe(
    env: ManagerEnv, member: RaftMember, answer: LocalStatus | SkepError, newest: int, leader: str
) -> MemberStatus:
    node = env.store.view().nodes.get(member.node_id)
    shown = MemberStatus(
        NodeID=member.node_id,
        Hostname="" if node is None else node.description.Hostname,
        Address=member.address,
        RaftID=member.raft_id,
        IsLeader=member.node_id == leader,
        IsVoter=not member.is_learner,
        IsReachable=isinstance(answer, LocalStatus),
    )
    if isinstance(answer, SkepError):
        return replace(shown, Error=answer.message)
    return replace(
        shown,
        Term=answer.term,
        CommitIndex=answer.commit_index,
        AppliedIndex=answer.applied_index,
        Lag=max(newest - answer.applied_index, 0),
        Version=answer.version,
        Schema=answer.schema,
    )
