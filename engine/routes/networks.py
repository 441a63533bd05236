"""Routes of `docker network connect` and `disconnect`; the others are in agent/routes."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter

from api.http.bodies import EmptyResponse, body
from api.types.networks import NetworkConnectRequest, NetworkDisconnectRequest
from engine.containers.connect import connect
from engine.containers.disconnect import disconnect
from engine.routes.envs import Containers

router = APIRouter()


@router.post("/networks/{ref:path}/connect")
async def connect_network(
    ref: str,
    env: Containers,
    request: Annotated[NetworkConnectRequest, body(NetworkConnectRequest)],
) -> EmptyResponse:
    """Connect a container."""
    await connect(env, ref, request)
    return EmptyResponse(200)


@router.post("/networks/{ref:path}/disconnect")
async def disconnect_network(
    ref: str,
    env: Containers,
    request: Annotated[NetworkDisconnectRequest, body(NetworkDisconnectRequest)],
) -> EmptyResponse:
    """Disconnect a container."""
    await disconnect(env, ref, request)
    return EmptyResponse(200)
