"""The route that starts moves of volumes. Not in Docker's API."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter

from manager.data.moves.start import move_volumes
from manager.routing.dependencies import Cluster, body
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.types.volume_operations import MoveRequest, VolumeOperationStatus

router = APIRouter()


@router.post("/cluster/volume-moves", openapi_extra=describe(list[VolumeOperationStatus]))
async def post_moves(
    env: Cluster, request: Annotated[MoveRequest, body(MoveRequest)]
) -> JsonResponse:
    """Start moving volumes, with the services that mount them. Returns one operation per group."""
    return JsonResponse(await move_volumes(env, request))
