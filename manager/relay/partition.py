"""Detect a network partition between this manager and the cluster's leader."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from starlette.types import ASGIApp, Receive, Scope, Send

from manager.raft.core.managers import RaftMember
from manager.routing.env import ManagerEnv
from manager.state.queries.node_status import get_node_name
from skep.api.access.principal import PrincipalKind
from skep.api.cluster_errors import rpc_text
from skep.api.errors import Unavailable
from skep.api.http.principals import get_principal
from skep.api.swarm_errors import NoLeader

# Short enough that the client gets its error within five seconds, including the wait for a leader.
_STATUS_TIMEOUT_S: Final = 0.7
_REDACTED_MESSAGE: Final = (
    "this manager is cut off from the leader: use another manager for now; `skep status` names "
    "the broken link"
)


class CutOffFromLeader(Unavailable):
    """The cluster has a leader, but this manager cannot reach it."""

    def __init__(self, explanation: str) -> None:
        super().__init__(rpc_text("Unknown", explanation))


class PartitionExplainer:
    """ASGI middleware that replaces NoLeader with CutOffFromLeader if a leader exists."""

    def __init__(self, app: ASGIApp, env: ManagerEnv) -> None:
        self._app = app
        self._env = env

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        try:
            await self._app(scope, receive, send)
        except NoLeader as error:
            if explanation := await explain_partition(self._env):
                # The access check has not run, so hide names and addresses from remote clients.
                is_local = get_principal(scope).kind is PrincipalKind.UNIX_USER
                raise CutOffFromLeader(explanation if is_local else _REDACTED_MESSAGE) from error
            raise


async def explain_partition(env: ManagerEnv) -> str:
    """Describe the partition if a peer has a leader that we cannot reach; otherwise return ""."""
    local = env.statuses.local_status()
    peers = {
        member.raft_id: member
        for member in env.members.list_local()
        if member.raft_id != local.raft_id
    }
    leader_by_peer: dict[int, int] = {}

    async def query_peer(member: RaftMember) -> None:
        with suppress(Unavailable, TimeoutError):
            async with asyncio.timeout(_STATUS_TIMEOUT_S):
                status = await env.statuses.remote_status(member.address)
            if status.term >= local.term:
                leader_by_peer[member.raft_id] = status.leader

    await asyncio.gather(*map(query_peer, peers.values()))
    for follower_id, leader_id in leader_by_peer.items():
        if leader_id in peers and follower_id != leader_id:
            leader = peers[leader_id]
            if leader_id in leader_by_peer and env.leadership.leader_address == leader.address:
                return ""  # the election has just ended
            return _describe_partition(env, local.node_id, leader, peers[follower_id])
    return ""


def _describe_partition(
    env: ManagerEnv, node_id: str, leader: RaftMember, follower: RaftMember
) -> str:
    own_name, leader_name, follower_name = (
        get_node_name(env.store.view(), member_id)
        for member_id in (node_id, leader.node_id, follower.node_id)
    )
    return (
        f"the manager {own_name} is cut off from the leader {leader_name} ({leader.address}), "
        f"which {follower_name} still follows: use that manager for now, and allow the managers' "
        f"TCP port between {own_name} and {leader_name} in both directions"
    )
