"""The cluster overview endpoint, which `skep status` calls."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Depends, Request

from manager.monitoring.env import MonitoringEnv
from manager.monitoring.overview.inspect import inspect_cluster
from manager.routing.dependencies import Manager, get_cluster_env
from manager.routing.local_call import IS_STALE_KEY
from manager.tasks.index_cache import Indexes
from skep.api.audit.recorder import AuditRecorder
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.types.overview import Overview

Env = Annotated[MonitoringEnv, Depends(get_cluster_env)]

router = APIRouter()


@router.get("/cluster/overview", openapi_extra=describe(Overview))
async def get_overview(
    request: Request, env: Env, manager: Manager, indexes: Indexes
) -> JsonResponse:
    """List the cluster's problems and the changes in progress. Works without a leader."""
    is_stale = request.scope["state"].get(IS_STALE_KEY, False)
    recorder: AuditRecorder | None = getattr(request.app.state, "audit", None)
    problems = [] if recorder is None else recorder.list_problems()
    return JsonResponse(
        await inspect_cluster(
            env, manager, is_stale=is_stale, audit_problems=problems, indexes=indexes
        )
    )
