"""Routes that change the node's swarm membership: init, join, leave, unlock and restore."""

from __future__ import annotations

from typing import Annotated

import structlog
from starlette.requests import Request

from agent.swarm.env import SwarmEnv
from agent.swarm.init import init
from agent.swarm.join import join
from agent.swarm.leave import leave
from agent.swarm.restore import RestoreRequest, restore
from agent.swarm.unlock import unlock
from skep.api.http.bodies import EmptyResponse, JsonResponse, body
from skep.api.http.openapi import describe
from skep.api.http.query import Query
from skep.api.http.routing import Depends, Router
from skep.api.labels.check import normalize_labels
from skep.api.labels.table.wireguard import WIREGUARD
from skep.api.newer_fields import without_newer_fields
from skep.api.types.swarm import SwarmInitRequest, SwarmJoinRequest, SwarmUnlockRequest
from skep.api.versions import get_api_version

log = structlog.get_logger(__name__)

router = Router()

_INIT_FIELDS_SINCE = {"DefaultAddrPool": (1, 39), "SubnetSize": (1, 39), "DataPathPort": (1, 40)}


async def _from_app(request: Request) -> SwarmEnv:
    env: SwarmEnv = request.app.state.swarm_env
    return env


Swarm = Annotated[SwarmEnv, Depends(_from_app)]


@router.post("/swarm/init")
async def init_swarm(
    env: Swarm, request: Request, swarm_request: Annotated[SwarmInitRequest, body(SwarmInitRequest)]
) -> JsonResponse:
    """Create a swarm with this node as its manager; return the node's id."""
    swarm_request, warnings = without_newer_fields(
        swarm_request, get_api_version(request), _INIT_FIELDS_SINCE
    )
    for warning in warnings:
        log.warning("swarm.option_ignored", reason=warning)
    if WIREGUARD.read(normalize_labels(swarm_request.Spec).Labels):
        await request.app.state.check_wireguard_support()
    return JsonResponse(await init(env, swarm_request))


@router.post("/swarm/join")
async def join_swarm(
    env: Swarm, swarm_request: Annotated[SwarmJoinRequest, body(SwarmJoinRequest)]
) -> EmptyResponse:
    """Join a swarm."""
    await join(env, swarm_request)
    return EmptyResponse(200)


@router.post("/swarm/leave")
async def leave_swarm(env: Swarm, query: Query) -> EmptyResponse:
    """Leave the swarm."""
    await leave(env, force=query.boolean("force"))
    return EmptyResponse(200)


@router.post("/swarm/unlock")
async def unlock_swarm(
    env: Swarm, swarm_request: Annotated[SwarmUnlockRequest, body(SwarmUnlockRequest)]
) -> EmptyResponse:
    """Unlock the local manager."""
    await unlock(env, swarm_request)
    return EmptyResponse(200)


@router.post("/cluster/restore", openapi_extra=describe(str))
async def restore_cluster(
    env: Swarm, swarm_request: Annotated[RestoreRequest, body(RestoreRequest)]
) -> JsonResponse:
    """Create a swarm from a backup with this node as its manager; return the node's id."""
    return JsonResponse(await restore(env, swarm_request))
