"""Routes of `docker network connect` and `disconnect`; the others are in agent/routes."""

from __future__ import annotations

from typing import Annotated

from starlette.requests import Request

from engine.containers.connect import connect, disconnect
from engine.routes.envs import Containers
from engine.routes.guards import get_guard
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.http.bodies import EmptyResponse, body
from skep.api.http.routing import Router
from skep.api.types.networks import NetworkConnectRequest, NetworkDisconnectRequest

router = Router()


@router.post("/networks/{ref:path}/connect")
async def connect_network(
    http: Request,
    ref: str,
    env: Containers,
    request: Annotated[NetworkConnectRequest, body(NetworkConnectRequest)],
) -> EmptyResponse:
    """Connect a container."""
    if (guard := get_guard(http)) is not UNRESTRICTED:
        ref, request = await guard.resolve_connect(ref, request)
    await connect(env, ref, request)
    return EmptyResponse(200)


@router.post("/networks/{ref:path}/disconnect")
async def disconnect_network(
    http: Request,
    ref: str,
    env: Containers,
    request: Annotated[NetworkDisconnectRequest, body(NetworkDisconnectRequest)],
) -> EmptyResponse:
    """Disconnect a container."""
    if (guard := get_guard(http)) is not UNRESTRICTED:
        request = guard.resolve_disconnect(request)
    await disconnect(env, ref, request)
    return EmptyResponse(200)
