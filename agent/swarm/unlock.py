"""Pass the unlock key to a locked manager (`docker swarm unlock`), or fetch it from a manager."""

from __future__ import annotations

import asyncio
from contextlib import suppress

import msgspec

from agent.swarm.core.swarm_status import ManagerPhase, get_manager_unavailable_error
from agent.swarm.env import SwarmEnv
from agent.swarm.leave import ManagerErrorResponse
from agent.swarm.node import SwarmNode
from agent.swarm.ports.manager import (
    LocalManagerClient,
    ManagerConnectionLost,
    ManagerRequest,
    fetch,
)
from skep.api.errors import SkepError, Unavailable
from skep.api.remedies import append_remedy
from skep.api.swarm_errors import NotManager, SwarmNotLocked
from skep.api.types.swarm import SwarmUnlockRequest, UnlockKeyResponse

# How long an unlock request waits for the managers to regain quorum.
_QUORUM_TIMEOUT_S = 3.0
_EXIT_TIMEOUT_S = 10.0


async def unlock(env: SwarmEnv, request: SwarmUnlockRequest) -> None:
    """Unlock the local manager, and wait briefly until the node is ready.

    Errors:  SwarmNotLocked; InvalidUnlockKey; NotManager or a similar error if no local manager is
             running.
    """
    async with env.membership.change("an unlock", env.manager_timeout_s):
        node = env.membership.node
        if node is None:
            raise NotManager
        await node.wait_for_status()
        if node.has_locked_key:
            await node.certificates.unlock(request.UnlockKey)
            return
        if node.status.manager is not ManagerPhase.LOCKED:
            raise get_manager_unavailable_error(node.status) or SwarmNotLocked()
        await node.clone_check.wait_before_unlock(request.UnlockKey)
        body = msgspec.json.encode(request)
        headers = [(b"content-type", b"application/json")]
        try:
            async with asyncio.timeout(env.recovery_timeout_s):
                response = await fetch(
                    env.manager, ManagerRequest(b"POST", b"/swarm/unlock", headers, body)
                )
        except TimeoutError as error:
            raise Unavailable(
                f"the local manager did not respond within {env.recovery_timeout_s:g} s: restart "
                "the daemon, and unlock the swarm again"
            ) from error
        except ManagerConnectionLost as error:
            raise await _explain_exit(node, error) from error
        if response.status >= 400:
            raise ManagerErrorResponse(response.status, response.body)
        await node.on_unlocked(request.UnlockKey)
        # A timeout is not an error: there is no quorum while other managers are still locked.
        with suppress(TimeoutError):
            async with asyncio.timeout(_QUORUM_TIMEOUT_S):
                await node.wait_ready()


async def _explain_exit(node: SwarmNode, error: SkepError) -> SkepError:
    """Return the cause of a manager's exit. It reads its state only once it is unlocked."""
    with suppress(TimeoutError):
        async with asyncio.timeout(_EXIT_TIMEOUT_S):
            await node.wait_until(lambda status: bool(status.error))
            return Unavailable(append_remedy(node.status.error, node.remedy))
    return error


async def fetch_unlock_key(manager: LocalManagerClient) -> str:
    """Return the cluster's unlock key. Errors: Unavailable until the manager is ready."""
    response = await fetch(manager, ManagerRequest(b"GET", b"/swarm/unlockkey"))
    try:
        decoded = msgspec.json.decode(response.body, type=UnlockKeyResponse)
    except msgspec.MsgspecError:
        decoded = UnlockKeyResponse()
    if response.status >= 400 or not decoded.UnlockKey:
        raise Unavailable("the local manager cannot provide the unlock key yet")
    return decoded.UnlockKey
