"""Routes under /swarm, and the manager's part of /info. The agent serves init and join."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Annotated

from fastapi import APIRouter, Depends
from starlette.responses import Response

from manager.ca.issue import CaEnv
from manager.routing.dependencies import LocalApi, Manager, Query, body, get_cluster_env
from manager.routing.object_version import parse_object_version
from manager.swarm.inspect import describe_swarm, inspect_swarm, reveal_unlock_key
from manager.swarm.leave import leave
from manager.swarm.update import RotationFlags, update_swarm
from skep.api.http.bodies import EmptyResponse, JsonResponse, StreamResponse
from skep.api.swarm_errors import SwarmNotLocked
from skep.api.types.swarm import SwarmSpec
from skep.process.tasks import run_to_completion

Env = Annotated[CaEnv, Depends(get_cluster_env)]

router = APIRouter()


@router.get("/swarm")
async def get_swarm(env: Env) -> JsonResponse:
    """Show the swarm with its join tokens."""
    return JsonResponse(await inspect_swarm(env))


@router.post("/swarm/update")
async def post_swarm(
    env: Env, query: Query, spec: Annotated[SwarmSpec, body(SwarmSpec)]
) -> EmptyResponse:
    """Update the swarm's spec, and rotate join tokens or the unlock key."""
    rotations = RotationFlags(
        worker_token=query.strict_boolean("rotateWorkerToken"),
        manager_token=query.strict_boolean("rotateManagerToken"),
        unlock_key=query.strict_boolean("rotateManagerUnlockKey"),
    )
    await update_swarm(env, parse_object_version("swarm", query), spec, rotations)
    return EmptyResponse(200)


@router.get("/swarm/unlockkey")
async def get_unlock_key(env: Env) -> Response:
    """Show the key that unlocks managers."""
    key, lock_managers = reveal_unlock_key(env)
    response = JsonResponse(key)
    if lock_managers is None:
        return response

    async def send_and_lock() -> AsyncIterator[bytes]:
        # The client has the key before any disk needs it, and its command ends after that.
        yield bytes(response.body)
        await run_to_completion(lock_managers())

    return StreamResponse(send_and_lock())


@router.post("/swarm/leave")
async def post_leave(env: Env, call_api: LocalApi, query: Query) -> EmptyResponse:
    """Prepare this manager to leave the swarm: 503 without `force`."""
    await leave(env, call_api, force=query.boolean("force"))
    return EmptyResponse(200)


@router.get("/info")
async def get_info(env: Env, manager: Manager) -> JsonResponse:
    """Return the manager's part of the swarm section of `docker info`."""
    has_leader = manager.leadership.leader_address is not None
    return JsonResponse(await describe_swarm(env, has_leader=has_leader))


@router.post("/swarm/unlock")
async def post_unlock() -> EmptyResponse:
    """Reject the request: a locked manager serves server/locked.py instead of these routes."""
    raise SwarmNotLocked
