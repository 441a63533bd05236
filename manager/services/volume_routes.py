"""The route for a service's volumes."""

from __future__ import annotations

from fastapi import APIRouter

from manager.routing.dependencies import Cluster
from manager.services.volumes import list_service_volumes
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.types.service_volumes import ServiceVolumes

router = APIRouter()


@router.get("/services/{ref}/volumes", openapi_extra=describe(ServiceVolumes))
async def get_service_volumes(ref: str, env: Cluster) -> JsonResponse:
    """List a service's named volumes, with their homes, their copies and their hazards."""
    return JsonResponse(await list_service_volumes(env, ref))
