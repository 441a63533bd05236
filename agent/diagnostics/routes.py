"""The node's route behind `skep doctor --bundle`."""

from __future__ import annotations

from typing import Final

from starlette.requests import Request

from agent.diagnostics.report import build_report
from skep.api.errors import InvalidArgument
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.query import Query
from skep.api.http.routing import Router
from skep.api.types.monitoring.diagnostics import (
    MAX_PART_BYTES,
    MIN_PART_BYTES,
    NODE_DIAGNOSTICS_PATH,
    NodeDiagnostics,
)

router = Router()

_PARAMETERS: Final = {
    "part-size": (int, "The bytes to which each list is cut: 1,024 to 524,288, the default."),
    "probe": (bool, "Test the node's tunnels first."),
}


@router.get(NODE_DIAGNOSTICS_PATH, openapi_extra=describe(NodeDiagnostics, query=_PARAMETERS))
async def get_node_diagnostics(request: Request, query: Query) -> JsonResponse:
    """Return this node's report for `skep doctor --bundle`, which removes its secrets."""
    part_bytes = query.integer("part-size", MAX_PART_BYTES)
    if not MIN_PART_BYTES <= part_bytes <= MAX_PART_BYTES:
        raise InvalidArgument(f"part-size must be between {MIN_PART_BYTES} and {MAX_PART_BYTES}")
    env = request.app.state.diagnostics
    report = await build_report(env, part_bytes, should_probe_paths=query.boolean("probe"))
    return JsonResponse(report)
