"""The routes behind `skep autoscale`."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Depends

from manager.autoscale.status import AutoscaleEnv, inspect_autoscaler, list_autoscalers
from manager.routing.dependencies import get_cluster_env
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.types.cluster.autoscale import AutoscalerStatus

Env = Annotated[AutoscaleEnv, Depends(get_cluster_env)]

router = APIRouter()


@router.get("/cluster/autoscalers", openapi_extra=describe(list[AutoscalerStatus]))
async def get_autoscalers(env: Env) -> JsonResponse:
    """List the autoscaled services."""
    return JsonResponse(list_autoscalers(env))


@router.get("/services/{ref}/autoscaler", openapi_extra=describe(AutoscalerStatus))
async def get_autoscaler(ref: str, env: Env) -> JsonResponse:
    """Show an autoscaled service's readings and its last decisions."""
    return JsonResponse(inspect_autoscaler(env, ref))
