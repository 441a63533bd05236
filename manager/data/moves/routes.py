"""The route that starts moves of volumes. Not in Docker's API."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Request

from manager.data.moves.start import move_volumes
from manager.data.operations.audit import annotate_operations, annotate_request
from manager.routing.dependencies import Cluster, body
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate
from skep.api.types.data.volume_operations import MoveRequest, VolumeOperationStatus

router = APIRouter()


@router.post("/cluster/volume-moves", openapi_extra=describe(list[VolumeOperationStatus]))
async def post_moves(
    request: Request, env: Cluster, move: Annotated[MoveRequest, body(MoveRequest)]
) -> JsonResponse:
    """Start moving volumes, with the services that mount them. Returns one operation per group."""
    annotate(request.scope, dry_run=move.DryRun)
    if move.Drain is not None:
        annotate(request.scope, drain=", ".join(move.FromNodes)[:255])
    annotate_request(request.scope, env, move.Volumes)
    operations = await move_volumes(env, move)
    annotate_operations(request.scope, env, operations)
    return JsonResponse(operations)
