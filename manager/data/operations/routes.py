"""Routes that list, inspect and cancel volume operations. Not in Docker's API."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Depends, Request

from manager.data.operations.audit import annotate_operations
from manager.data.operations.queries import (
    DataEnv,
    cancel_operation,
    inspect_operation,
    list_operations,
)
from manager.routing.dependencies import Query, get_cluster_env
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.types.data.volume_operations import VolumeOperationStatus

router = APIRouter()

Data = Annotated[DataEnv, Depends(get_cluster_env)]


@router.get(
    "/cluster/volume-operations",
    openapi_extra=describe(
        list[VolumeOperationStatus],
        query={"trials": (bool, "Also list trial restores and data copies.")},
    ),
)
async def get_operations(env: Data, query: Query) -> JsonResponse:
    """List the active and the recent moves, backups and restores."""
    return JsonResponse(list_operations(env, has_trials=query.strict_boolean("trials")))


@router.get("/cluster/volume-operations/{ref}", openapi_extra=describe(VolumeOperationStatus))
async def get_operation(ref: str, env: Data) -> JsonResponse:
    """Return an operation with its progress."""
    return JsonResponse(inspect_operation(env, ref))


@router.post(
    "/cluster/volume-operations/{ref}/cancel", openapi_extra=describe(VolumeOperationStatus)
)
async def post_cancel(request: Request, ref: str, env: Data) -> JsonResponse:
    """Cancel an operation. Tasks that it has stopped start again."""
    operation = await cancel_operation(env, ref)
    annotate_operations(request.scope, env, [operation])
    return JsonResponse(operation)
