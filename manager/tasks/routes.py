"""Routes under /tasks."""

from __future__ import annotations

from fastapi import APIRouter, Request
from starlette.responses import Response

from manager.routing.dependencies import Cluster, Query
from manager.tasks.queries import inspect_task, list_tasks
from skep.api.http.bodies import JsonResponse
from skep.api.http.lists import PageResponse, describe_list, parse_page
from skep.api.types.tasks import Task

router = APIRouter()


@router.get("/tasks", openapi_extra=describe_list(Task))
async def get_tasks(request: Request, env: Cluster, query: Query) -> Response:
    """List tasks.

    Traefik routes requests to every listed task, so it sees only the tasks that should get traffic.
    """
    is_traefik = request.headers.get("user-agent", "").startswith("Traefik")
    page = parse_page(query, "task")
    return PageResponse(await list_tasks(env, query.filters(), page, only_serving=is_traefik))


@router.get("/tasks/{ref}")
async def get_task(ref: str, env: Cluster) -> JsonResponse:
    """Show one task."""
    return JsonResponse(await inspect_task(env, ref))
