"""`docker swarm leave` on a manager: refuse without `--force`, and otherwise demote it first."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from http import HTTPStatus

import msgspec
import structlog
from msgspec.structs import replace

from manager.raft.core.managers import RaftMember
from manager.raft.leadership import ApiRequest, ApiResponse
from manager.routing.env import ClusterEnv
from skep.api.errors import SkepError
from skep.api.reasons.errors import ErrorReason, parse_error_message
from skep.api.swarm_errors import (
    CutOffManagerLeaves,
    LastManagerLeaves,
    ManagerLeaves,
    QuorumLeaves,
)
from skep.api.types.nodes import NodeRole

log = structlog.get_logger(__name__)

CallApi = Callable[[ApiRequest], Awaitable[ApiResponse]]

# How long a leaving manager waits for its removal by the other managers.
DEMOTION_TIMEOUT_S = 6.0
_POLL_INTERVAL_S = 0.05
_JSON_HEADERS = ((b"content-type", b"application/json"),)


async def leave(env: ClusterEnv, call_api: CallApi, *, force: bool) -> bool:
    """Prepare this manager to leave. With `force`, try to demote it; return whether that worked.

    A manager that simply stopped would still count towards the quorum. If the demotion is rejected
    or takes longer than `DEMOTION_TIMEOUT_S`, the manager leaves anyway.
    call_api: sends a request to this manager's API, which forwards it to the leader.
    Errors:  ManagerLeaves and its subclasses, without `force`.
    """
    if not force:
        raise _build_leave_error(await env.members.list_from_leader(), env.node_id)
    try:
        async with asyncio.timeout(DEMOTION_TIMEOUT_S):
            if await _demote(env, call_api):
                # A removed member receives no more Raft messages, so it must poll.
                while _is_member(env.node_id, await env.members.list_from_leader()):  # noqa: ASYNC110
                    await asyncio.sleep(_POLL_INTERVAL_S)
                return True
    except (SkepError, TimeoutError) as error:
        log.warning("leave.without_farewell", reason=str(error))
    return False


def _is_member(node_id: str, members: Sequence[RaftMember]) -> bool:
    return any(member.node_id == node_id for member in members)


def _build_leave_error(members: Sequence[RaftMember], own_id: str) -> ManagerLeaves:
    """Return Docker's error for a manager that tries to leave without `force`."""
    if not any(member.node_id == own_id and member.is_reachable for member in members):
        return CutOffManagerLeaves()
    reachable = sum(bool(member.is_reachable) for member in members)
    unreachable = len(members) - reachable
    # Leaving counts as safe if the other reachable managers outnumber the unreachable managers by
    # at least two.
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
        response = await call_api(
            ApiRequest(
                method="POST",
                path=f"/nodes/{node.id}/update",
                query=b"version=%d" % node.meta.version_index,
                headers=_JSON_HEADERS,
                body=msgspec.json.encode(spec),
            )
        )
        if response.status == HTTPStatus.OK:
            return True
        answer = response.body.decode(errors="replace")
        if ErrorReason.OUT_OF_SEQUENCE not in parse_error_message(answer):
            log.warning("leave.refused", answer=answer)
            return False
        await asyncio.sleep(_POLL_INTERVAL_S)
