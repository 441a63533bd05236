"""The route that starts moves of volumes. Not in Docker's API."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Request

from manager.data.moves.start import move_volumes
from manager.routing.dependencies import Cluster, body
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate
from skep.api.types.volume_operations import MoveRequest, VolumeOperationStatus

router = APIRouter()


@router.post("/cluster/volume-moves", openapi_extra=describe(list[VolumeOperationStatus]))
async def post_moves(
    request: Request, env: Cluster, move: Annotated[MoveRequest, body(MoveRequest)]
) -> JsonResponse:
    """Start moving volumes, with the services that mount them. Returns one operation per group."""
    annotate(request.scope, name=", ".join(move.Volumes)[:255], dry_run=move.DryRun)
    operations = await move_volumes(env, move)
    volumes = [volume for operation in operations for volume in operation.Volumes]
    annotate(request.scope, name=", ".join(volumes)[:255])
    return JsonResponse(operations)
