"""`docker swarm leave`: leave the swarm, and remove its tasks and state from this machine."""

from __future__ import annotations

import asyncio

import msgspec
import structlog

from agent.swarm.core.swarm_status import ManagerPhase
from agent.swarm.env import SwarmEnv
from agent.swarm.node import SwarmNode
from agent.swarm.ports.manager import ManagerRequest, fetch
from skep.api.errors import Internal, SkepError
from skep.api.reasons.errors import ErrorReason, parse_error_message
from skep.api.swarm_errors import (
    AlreadyInSwarm,
    CannotLeaveWhileLocked,
    CutOffManagerLeaves,
    NotInSwarm,
)
from skep.api.types.nodes import NodeRole
from skep.api.types.swarm import DEMOTED_HEADER
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

# Longer than the manager's own timeout for removing itself from the Raft cluster.
_REMOVAL_TIMEOUT_S = 10.0
# How long a demoted node may need to reach the leader, and to get its worker certificate.
_DEMOTION_TIMEOUT_S = 5.0


async def leave(env: SwarmEnv, *, force: bool) -> None:
    """Leave the swarm; return once the node and manager have stopped and their state is deleted.

    A manager keeps a copy of its state, unless the other managers confirm that they have it.

    Errors:  NotInSwarm. Without `force`: CannotLeaveWhileLocked, or the manager's error response.
    """
    async with env.membership.change("a leave", env.manager_timeout_s):
        node = env.membership.node
        if node is None:
            if not env.membership.error:
                raise NotInSwarm
            if not env.membership.is_spare_clone:
                await env.file.back_up()
            await env.remove_tasks("")
            await env.file.clear()
            env.membership.error, env.membership.has_damaged_files = "", False
            return
        await node.wait_for_status()
        if not force:
            await _check_may_leave(env, node)
        is_removed = force and await _request_removal(env, node)
        # A worker certificate also confirms the removal, and stops the manager before it responds.
        is_handed_over = is_removed or node.status.role is NodeRole.WORKER
        node_id = node.node_id
        await node.stop()
        if not is_handed_over:
            await env.file.back_up()
        # Remove the tasks first: after a crash, the node is then still a member and can retry.
        if node_id:
            await env.remove_tasks(node_id)
        await _forget_node(env)
        await node.announce_leave()


async def clear_former_swarm(env: SwarmEnv) -> None:
    """Prepare an init or a join. Errors: AlreadyInSwarm, and those of `clear_leftovers`."""
    if env.membership.has_damaged_files:  # a script may take the node's error for a new machine
        raise AlreadyInSwarm
    await env.file.clear_leftovers()
    await env.delete_kept_logs()


async def discard_node(env: SwarmEnv, node: SwarmNode) -> None:
    """Stop a node and delete its state."""
    await node.stop()
    if node.has_host_state and node.node_id:  # after an init or a join that failed late
        await env.remove_tasks(node.node_id)
    await _forget_node(env)


async def _forget_node(env: SwarmEnv) -> None:
    env.membership.node = None
    await env.file.clear()


async def _check_may_leave(env: SwarmEnv, node: SwarmNode) -> None:
    """Raise an error if leaving requires `--force`. The local manager checks the quorum."""
    status = node.status
    if status.manager is ManagerPhase.LOCKED:
        raise CannotLeaveWhileLocked
    if not status.is_manager:
        return
    if status.manager is not ManagerPhase.SERVING:
        raise CutOffManagerLeaves
    try:
        await _ask_manager(env)
    except SkepError as error:
        # A manager that was just removed looks cut off, until its node learns of the demotion.
        if ErrorReason.MANAGER_CUT_OFF in parse_error_message(error.message):
            await wait_first(
                node.wait_until(lambda status: not status.is_manager),
                env.clock.sleep(_DEMOTION_TIMEOUT_S),
            )
        if node.status.is_manager:
            raise


async def _ask_manager(env: SwarmEnv) -> None:
    """Raise the local manager's refusal of a leave without `--force`."""
    try:
        async with asyncio.timeout(env.manager_timeout_s):
            response = await fetch(env.manager, ManagerRequest(b"POST", b"/swarm/leave?force=0"))
    except TimeoutError as error:
        raise CutOffManagerLeaves from error
    if response.status >= 400:
        raise ManagerErrorResponse(response.status, response.body)


async def _request_removal(env: SwarmEnv, node: SwarmNode) -> bool:
    """Ask the other managers to remove this manager from Raft; return whether they did."""
    status = node.status
    if not status.is_manager or status.manager is not ManagerPhase.SERVING:
        return False
    try:
        async with asyncio.timeout(_REMOVAL_TIMEOUT_S):
            response = await fetch(env.manager, ManagerRequest(b"POST", b"/swarm/leave?force=1"))
    except (SkepError, TimeoutError) as error:
        log.warning("swarm.left_without_farewell", reason=str(error))
        return False
    return DEMOTED_HEADER in response.headers


class ManagerErrorResponse(SkepError):
    """An error response of the local manager, with its status and message."""

    def __init__(self, status: int, body: bytes) -> None:
        try:
            message = str(msgspec.json.decode(body)["message"])
        except (msgspec.MsgspecError, KeyError, TypeError):
            raise Internal(f"the manager responded with status {status}: {body[:200]!r}") from None
        super().__init__(message)
        self.http = status  # type: ignore[misc] # the manager reports the status per instance
