"""Wait until a promotion or demotion that a client has requested is complete.

The wait happens in the daemon rather than in a manager, because a demotion may stop the leader or
the local manager.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TypeVar

import msgspec
import structlog

from agent.swarm.env import SwarmMembership
from agent.swarm.ports.manager import LocalManagerClient, ManagerRequest, fetch
from skep.api.errors import NotFound, SkepError, Unavailable
from skep.api.types.nodes import Node, NodeRole, NodeState
from skep.process.clock import Clock
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

T = TypeVar("T")

_TIMEOUT_S = 20.0
_POLL_S = 0.05


class _Member(msgspec.Struct, frozen=True):
    NodeID: str
    IsVoter: bool


class _ClusterStatus(msgspec.Struct, frozen=True):
    Members: list[_Member]


async def wait_for_role_change(
    membership: SwarmMembership, manager: LocalManagerClient, clock: Clock, node_id: str
) -> None:
    """Wait until a promoted node is a Raft voter, or a demoted node has left the Raft cluster.

    After a timeout, the change continues in the background.
    """

    async def poll() -> None:
        # If this node is being demoted, the change is complete once its own manager has stopped.
        while (own_node := membership.node) is not None and not own_node.status.is_worker:
            with suppress(SkepError):  # the leader may be changing
                if node_id != own_node.node_id and await _is_settled(manager, node_id):
                    return
            await clock.sleep(_POLL_S)

    async def give_up() -> None:
        await clock.sleep(_TIMEOUT_S)
        log.warning("node.role_change_pending", node_id=node_id, after_s=_TIMEOUT_S)

    await wait_first(poll(), give_up())


async def _is_settled(manager: LocalManagerClient, node_id: str) -> bool:
    """Return whether the role change is complete, or cannot finish as the node is down or removed.

    Errors:  Unavailable.
    """
    try:
        node = await _get(manager, f"/nodes/{node_id}", Node)
    except NotFound:
        return True
    if node.Spec.Role != NodeRole.MANAGER:
        # A node in the unknown state has no session, so it has not learned of its new role yet.
        return node.ManagerStatus is None and node.Status.State != NodeState.UNKNOWN
    if node.Status.State == NodeState.DOWN:
        return True
    if node.ManagerStatus is None:
        return False
    status = await _get(manager, "/cluster/status", _ClusterStatus)
    return _Member(node_id, IsVoter=True) in status.Members


async def _get(manager: LocalManagerClient, path: str, response_type: type[T]) -> T:
    response = await fetch(manager, ManagerRequest(b"GET", path.encode()))
    if response.status == NotFound.http:
        raise NotFound(path)
    if response.status != 200:
        raise Unavailable(f"the manager responded with status {response.status}")
    return msgspec.json.decode(response.body, type=response_type)
