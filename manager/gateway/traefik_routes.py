"""Traefik's HTTP provider: dynamic configuration for a Traefik in front of services."""

from __future__ import annotations

from typing import Any

from fastapi import APIRouter

from manager.gateway.core.traefik_provider import build_traefik_configuration
from manager.routing.dependencies import Cluster, Query
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe

router = APIRouter()


@router.get(
    "/cluster/traefik",
    openapi_extra=describe(
        dict[str, Any], query={"network": (str, "The network of services that name none.")}
    ),
)
async def get_traefik(env: Cluster, query: Query) -> JsonResponse:
    """Show the configuration for Traefik's HTTP provider."""
    return JsonResponse(build_traefik_configuration(env.store.view(), query.text("network")))
