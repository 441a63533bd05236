"""Let a manager leave the cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence

import msgspec
import structlog
from msgspec.structs import replace

from api.errors import SkepError
from api.swarm_errors import (
    CutOffManagerLeaves,
    LastManagerLeaves,
    ManagerLeaves,
    QuorumLeaves,
)
from api.types.nodes import NodeRole
from manager.cluster.env import ClusterEnv
from manager.core.member import RaftMember
from manager.ports.leadership import ApiRequest, ApiResponse

log = structlog.get_logger(__name__)

CallApi = Callable[[ApiRequest], Awaitable[ApiResponse]]

# How long a leaving manager waits for its removal by the others.
DEMOTION_TIMEOUT_S = 6.0
_POLL_S = 0.05
_JSON = ((b"content-type", b"application/json"),)
_OK = 200


async def leave(env: ClusterEnv, call_api: CallApi, *, force: bool) -> None:
    """Let this manager leave. With `force`, the cluster first makes it a worker, if it can.

    A manager that simply stopped would still count in the quorum. If the others refuse, or do not
    respond within `DEMOTION_TIMEOUT_S`, it leaves anyway.
    call_api: sends this manager's requests to the cluster, wherever the leader is.
    Errors:  ManagerLeaves and its subclasses, without `force`.
    """
    if not force:
        raise _leave_error(await env.members.list_from_leader(), env.node_id)
    try:
        async with asyncio.timeout(DEMOTION_TIMEOUT_S):
            if await _demote(env, call_api):
                # A removed member gets no message, so it must poll.
                while _is_member(env.node_id, await env.members.list_from_leader()):  # noqa: ASYNC110
                    await asyncio.sleep(_POLL_S)
    except (SkepError, TimeoutError) as error:
        log.warning("leave.without_farewell", reason=str(error))


def _is_member(node_id: str, members: Sequence[RaftMember]) -> bool:
    return any(member.node_id == node_id for member in members)


def _leave_error(members: Sequence[RaftMember], own_id: str) -> ManagerLeaves:
    """Return the reason why a manager should not leave, in Docker's words."""
    if not any(member.node_id == own_id and member.is_reachable for member in members):
        return CutOffManagerLeaves()
    reachable = sum(bool(member.is_reachable) for member in members)
    unreachable = len(members) - reachable
    if reachable - 2 > unreachable:
        return ManagerLeaves()
    if len(members) == 1:
        return LastManagerLeaves()
    return QuorumLeaves(reachable - 1, len(members))


async def _demote(env: ClusterEnv, call_api: CallApi) -> bool:
    """Demote this node to a worker; return False if the cluster refuses."""
    while True:
        node = env.store.view().nodes.get(env.node_id)
        if node is None:
            return False
        spec = replace(node.spec, Role=NodeRole.WORKER.value)
        reply = await call_api(
            ApiRequest(
                method="POST",
                path=f"/nodes/{node.id}/update",
                query=b"version=%d" % node.meta.version_index,
                headers=_JSON,
                body=msgspec.json.encode(spec),
            )
        )
        if reply.status == _OK:
            return True
        if b"out of sequence" not in reply.body:
            log.warning("leave.refused", answer=reply.body.decode(errors="replace"))
            return False
        await asyncio.sleep(_POLL_S)
