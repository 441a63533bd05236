"""The routes behind `skep top`. The leader serves them from its memory."""

from __future__ import annotations

import asyncio
import gzip
from typing import Annotated, Any

from fastapi import APIRouter, Depends, Request
from msgspec.structs import replace
from starlette.responses import Response

from manager.monitoring.env import MonitoringEnv
from manager.monitoring.stats.core.paths import with_broken_paths
from manager.monitoring.stats.core.query import StatsQuery
from manager.monitoring.stats.core.render import StatsView
from manager.monitoring.stats.listing import (
    build_page,
    render_usage_metrics,
    scan_nodes,
    scan_services,
    scan_tasks,
)
from manager.raft.proposals import NotLeader
from manager.reporting.metrics import MEDIA_TYPE
from manager.routing.dependencies import Manager, Query, get_cluster_env
from manager.routing.local_call import FORWARDED_KEY
from skep.api.errors import InvalidArgument
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.types.monitoring.cluster_stats import (
    NodeStats,
    ServiceStats,
    SortKey,
    StatsPage,
    TaskStats,
)
from skep.transport.core.messages import MESSAGE_LIMIT_BYTES

Env = Annotated[MonitoringEnv, Depends(get_cluster_env)]

router = APIRouter()

# A forwarded response must fit in one gRPC message; reserve space for the headers.
_MAX_FORWARDED_BYTES = MESSAGE_LIMIT_BYTES - 4096


async def find_stats(env: Env, manager: Manager) -> StatsView | None:
    """Return the current statistics; None unless this manager is the leader."""
    stats, clock = env.stats(), manager.clock
    if stats is None:
        return None
    return StatsView(stats, env.store.view(), clock.now_s(), clock.now_ns())


async def _require_stats(env: Env, manager: Manager) -> StatsView:
    if (view := await find_stats(env, manager)) is None:
        raise NotLeader
    return view


async def _parse_query(arguments: Query) -> StatsQuery:
    return StatsQuery(
        filters=arguments.filters(),
        sort=arguments.text("sort") or "name",
        offset=arguments.integer("offset"),
        limit=arguments.integer("limit"),
        history_s=arguments.integer("history"),
    )


Stats = Annotated[StatsView, Depends(_require_stats)]
ListQuery = Annotated[StatsQuery, Depends(_parse_query)]


def _describe_list(page: Any, filters: str) -> dict[str, Any]:
    query = {
        "filters": (str, f"JSON, as in Docker's lists: {filters}."),
        "sort": (SortKey, "By name (the default), or the highest value first."),
        "offset": (int, "How many objects to skip."),
        "limit": (int, "At most, and by default, 1000; 250 with history; 100 beyond an hour."),
        "history": (int, "Add the history of this many seconds, at most 86400."),
    }
    return describe(page, query=query)


@router.get(
    "/cluster/stats/nodes", openapi_extra=_describe_list(StatsPage[NodeStats], "id, name, label")
)
async def list_node_stats(view: Stats, query: ListQuery, env: Env) -> JsonResponse:
    """List the CPU, memory, network and disk usage of nodes, and their broken paths."""
    page = await build_page(view, query, scan_nodes(view, query))
    if (health := env.health()) is not None and health.latest:
        page = replace(page, Items=[with_broken_paths(view.cluster, health, n) for n in page.Items])
    return JsonResponse(page)


@router.get(
    "/cluster/stats/services",
    openapi_extra=_describe_list(StatsPage[ServiceStats], "id, name, label, service, stack"),
)
async def list_service_stats(view: Stats, query: ListQuery) -> JsonResponse:
    """List the CPU, memory and network usage of services, and their requests."""
    return JsonResponse(await build_page(view, query, scan_services(view, query)))


@router.get(
    "/cluster/stats/tasks",
    openapi_extra=_describe_list(StatsPage[TaskStats], "id, name, label, service, stack, node"),
)
async def list_task_stats(view: Stats, query: ListQuery) -> JsonResponse:
    """List the CPU, memory and network usage of running tasks, and their requests."""
    return JsonResponse(await build_page(view, query, scan_tasks(view, query), has_day=False))


@router.get("/cluster/stats/metrics", openapi_extra=describe(bytes, media_type="text/plain"))
async def get_usage_metrics(view: Stats, request: Request) -> Response:
    """Return the usage of nodes, services and tasks in Prometheus' format."""
    body, headers = await render_usage_metrics(view), {}
    if "gzip" in request.headers.get("accept-encoding", ""):
        body = await asyncio.to_thread(gzip.compress, body, compresslevel=1)
        headers["Content-Encoding"] = "gzip"
    if FORWARDED_KEY in request.scope["state"] and len(body) > _MAX_FORWARDED_BYTES:
        raise InvalidArgument(
            "the metrics are too large to pass through a follower: send Accept-Encoding: gzip, or "
            "scrape the leader"
        )
    return Response(body, headers=headers, media_type=MEDIA_TYPE)
