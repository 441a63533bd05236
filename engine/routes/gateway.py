"""The route through which managers read this node's access log."""

from __future__ import annotations

import asyncio

from msgspec.structs import replace

from engine.gateway.access_log.reader import read_page
from engine.routes.envs import System
from skep.api.errors import Internal
from skep.api.http.bodies import JsonResponse
from skep.api.http.gateway_logs import (
    FILTER_PARAMETERS,
    PAGE_PARAMETERS,
    parse_log_filter,
    parse_page_request,
)
from skep.api.http.openapi import describe
from skep.api.http.query import Query
from skep.api.http.routing import Router
from skep.api.types.monitoring.traffic import GatewayLogPage

router = Router()


@router.get(
    "/skep/gateway/logs",
    openapi_extra=describe(GatewayLogPage, query={**FILTER_PARAMETERS, **PAGE_PARAMETERS}),
)
async def get_gateway_log_page(env: System, query: Query) -> JsonResponse:
    """Return a page of the requests that this node's HTTP gateway has served."""
    wanted = replace(parse_log_filter(query), since_ns=query.timestamp_ns("since") or 0)
    if "services" in query:
        service_ids = frozenset(filter(None, query.text("services").split(",")))
        wanted = replace(wanted, service_ids=service_ids)
    settings, request = env.settings.current, parse_page_request(query)
    try:
        page = await asyncio.to_thread(read_page, settings.gateway_log_directory, request, wanted)
    except OSError as error:
        raise Internal(f"its access log is unreadable: {error.strerror}") from error
    return JsonResponse(replace(page, IsOff=not settings.gateway_log_size))
