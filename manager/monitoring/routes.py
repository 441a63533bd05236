"""Health, readiness and metrics of this manager."""

from __future__ import annotations

from typing import Annotated, Final

from fastapi import APIRouter, Depends, Request
from starlette.responses import Response

from manager.access.store import restrict
from manager.monitoring.env import MonitoringEnv
from manager.monitoring.metrics import render_metrics
from manager.monitoring.stats.listing import render_usage_metrics
from manager.monitoring.stats.routes import find_stats
from manager.reporting.metrics import MEDIA_TYPE
from manager.routing.dependencies import Manager, get_cluster_env
from manager.routing.env import ManagerEnv
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import PermissionDenied
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.swarm_errors import ManagerNotReady

Env = Annotated[MonitoringEnv, Depends(get_cluster_env)]

router = APIRouter()

HEALTH_PORT_KEY: Final = "is_on_health_port"
"""Set in the ASGI scope's state if the request arrived on the health port."""


@router.get("/health/live", openapi_extra=describe(dict[str, str]))
async def live() -> JsonResponse:
    """Liveness probe: always succeeds."""
    return JsonResponse({"status": "live"})


@router.get("/health/ready", openapi_extra=describe(dict[str, str]))
async def ready(env: Manager) -> JsonResponse:
    """Readiness probe: 503 while this manager is locked or has no leader."""
    await _check_ready(env)
    return JsonResponse({"status": "ready"})


@router.get("/metrics", openapi_extra=describe(str, media_type="text/plain"))
async def metrics(request: Request, env: Manager, cluster: Env) -> Response:
    """Return the metrics in Prometheus' format. The leader adds the cluster's resource usage."""
    # The health port is unauthenticated and shows everything. Other listeners apply user rights.
    if HEALTH_PORT_KEY not in request.scope["state"]:
        cluster = restrict(cluster, request)
    rights = cluster.rights
    if rights is not UNRESTRICTED and not rights.allows_anywhere("inspect", "system"):
        raise PermissionDenied(f"{rights.user or 'the client'} lacks the right 'inspect system'")
    lags = health.lags if (health := cluster.health()) else {}
    body = await render_metrics(env, cluster.store.view(), cluster.rollout_collector(), lags)
    if (stats := await find_stats(cluster, env)) is not None:
        body += await render_usage_metrics(stats)
    return Response(body, media_type=MEDIA_TYPE)


async def _check_ready(env: ManagerEnv) -> None:
    """Raise unless this manager can serve reads and writes. Errors: NoLeader, ManagerNotReady."""
    await env.leadership.read_barrier()
    if not len(env.store.view().clusters):
        raise ManagerNotReady
