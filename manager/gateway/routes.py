"""The routes behind `skep gateway status`, and Traefik's HTTP provider."""

from __future__ import annotations

import asyncio
from typing import Annotated, Any

from fastapi import APIRouter, Depends

from manager.gateway.core.status import build_gateway_status
from manager.gateway.core.traefik_provider import build_traefik_configuration
from manager.rollouts.env import RolloutsEnv
from manager.routing.dependencies import Cluster, Manager, Query, get_cluster_env
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.types.networking.gateway import GatewayStatus

router = APIRouter()


Env = Annotated[RolloutsEnv, Depends(get_cluster_env)]


@router.get("/cluster/gateway", openapi_extra=describe(GatewayStatus))
async def get_gateway(env: Env, manager: Manager) -> JsonResponse:
    """Return the gateway's HTTP routes, certificates and problems.

    The status that each node reports is available only on the leader.
    """
    collector = env.rollout_collector()
    node_reports = None if collector is None else dict(collector.reports.latest)
    view, now_ns = env.store.view(), manager.clock.now_ns()
    return JsonResponse(await asyncio.to_thread(build_gateway_status, view, node_reports, now_ns))


@router.get(
    "/cluster/traefik",
    openapi_extra=describe(
        dict[str, Any], query={"network": (str, "The network of services that name none.")}
    ),
)
async def get_traefik(env: Cluster, query: Query) -> JsonResponse:
    """Show the configuration for Traefik's HTTP provider."""
    return JsonResponse(build_traefik_configuration(env.store.view(), query.text("network")))
