"""The node's routes for kept logs. Managers call them by tunnel, for users they have authorized."""

from __future__ import annotations

import msgspec
from starlette.requests import Request

from agent.kept_logs.operations import delete_logs, list_logs, read_last_lines
from skep.api.errors import InvalidArgument
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.query import Query
from skep.api.http.routing import Router
from skep.api.types.monitoring.kept_logs import (
    MAX_LAST_LINES,
    MAX_LISTED,
    NODE_PATH,
    KeptLogSelector,
    KeptLogSummary,
    LastLines,
)

router = Router()

_SELECTOR = {"selector": (str, "The manager's selection of logs, as JSON.")}
_LIST_QUERY = {**_SELECTOR, "limit": (int, "The number of logs to describe, at most 1,000.")}
_LINES_QUERY = {"task": (str, "The task's id."), "count": (int, "At most 100; by default 20.")}


@router.get(NODE_PATH, openapi_extra=describe(KeptLogSummary, query=_LIST_QUERY))
async def get_node_kept_logs(request: Request, query: Query) -> JsonResponse:
    """List the logs of this node's ended tasks."""
    selector, limit = _parse_selector(query), min(max(query.integer("limit"), 0), MAX_LISTED)
    return JsonResponse(await list_logs(request.app.state.kept_logs, selector, limit))


@router.get(f"{NODE_PATH}/last-lines", openapi_extra=describe(LastLines, query=_LINES_QUERY))
async def get_last_lines(request: Request, query: Query) -> JsonResponse:
    """Show the last lines of one of this node's tasks, even if its container is gone."""
    count = min(max(query.integer("count", 20), 0), MAX_LAST_LINES)
    lines = await read_last_lines(request.app.state.kept_logs, query.text("task"), count)
    return JsonResponse(LastLines(lines))


@router.delete(NODE_PATH, openapi_extra=describe(KeptLogSummary, query=_SELECTOR))
async def delete_node_kept_logs(request: Request, query: Query) -> JsonResponse:
    """Delete logs of this node's ended tasks."""
    return JsonResponse(await delete_logs(request.app.state.kept_logs, _parse_selector(query)))


def _parse_selector(query: Query) -> KeptLogSelector:
    try:
        return msgspec.json.decode(query.text("selector"), type=KeptLogSelector)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidArgument(f"invalid selector: {error}. Use `skep kept-logs`") from error
