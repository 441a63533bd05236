"""Routes under /tasks."""

from __future__ import annotations

from fastapi import APIRouter, Request

from api.http.bodies import JsonResponse
from manager.cluster.tasks.list import inspect_task, list_tasks
from manager.routes.arguments import Query
from manager.routes.envs import Cluster

router = APIRouter()


@router.get("/tasks")
async def get_tasks(request: Request, env: Cluster, query: Query) -> JsonResponse:
    """List tasks.

    Traefik routes requests to every listed task, so it sees only the tasks that should get traffic.
    """
    is_traefik = request.headers.get("user-agent", "").startswith("Traefik")
    return JsonResponse(await list_tasks(env, query.filters(), only_serving=is_traefik))


@router.get("/tasks/{ref}")
async def get_task(ref: str, env: Cluster) -> JsonResponse:
    """Show one task."""
    return JsonResponse(await inspect_task(env, ref))
