"""The HTTP application of a locked manager, which waits for `docker swarm unlock`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Annotated

from fastapi import APIRouter, FastAPI

from manager.routing.dependencies import body
from manager.server.app import create_app
from skep.api.access.control import AccessControl
from skep.api.http.bodies import EmptyResponse, JsonResponse
from skep.api.swarm_errors import ManagerNotReady, SwarmLocked
from skep.api.types.swarm import SwarmUnlockRequest

Unlock = Callable[[str], Awaitable[None]]

_METHODS = ["GET", "HEAD", "POST", "PUT", "DELETE"]


def create_locked_api(
    unlock: Unlock, is_unlocked: Callable[[], bool], access: AccessControl
) -> FastAPI:
    """Return an application that accepts the unlock key and refuses everything else."""
    router = APIRouter()

    @router.post("/swarm/unlock")
    async def post_unlock(
        unlock_request: Annotated[SwarmUnlockRequest, body(SwarmUnlockRequest)],
    ) -> EmptyResponse:
        await unlock(unlock_request.UnlockKey)
        return EmptyResponse(200)

    @router.get("/health/live")
    async def live() -> JsonResponse:
        return JsonResponse({"status": "live"})

    @router.api_route("/{rest:path}", methods=_METHODS)
    async def refuse() -> JsonResponse:
        raise ManagerNotReady if is_unlocked() else SwarmLocked

    return create_app([router], access)
