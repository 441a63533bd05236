"""The route behind `skep doctor --bundle`."""

from __future__ import annotations

from typing import Final

from fastapi import APIRouter, Request

from manager.diagnostics.collect import stream_reports
from manager.routing.dependencies import Cluster, Query
from skep.api.access.principal import encode_principal
from skep.api.http.bodies import StreamResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import get_principal
from skep.api.types.monitoring.diagnostics import CLUSTER_DIAGNOSTICS_PATH, NodeDiagnosticsResult

router = APIRouter()

_MEDIA_TYPE: Final = "application/x-ndjson"
_PARAMETERS: Final = {"skip": (str, "Leave out the node with this id.")}


@router.get(
    CLUSTER_DIAGNOSTICS_PATH,
    openapi_extra=describe(NodeDiagnosticsResult, media_type=_MEDIA_TYPE, query=_PARAMETERS),
)
async def get_cluster_diagnostics(request: Request, query: Query, env: Cluster) -> StreamResponse:
    """Stream each node's report for `skep doctor --bundle`, or the reason why it has none."""
    skipped_id = query.text("skip")
    nodes = [node for node in env.store.view().nodes if node.id != skipped_id]
    principal = encode_principal(get_principal(request.scope))
    lines = stream_reports(request.app.state.open_stream, nodes, principal)
    return StreamResponse(lines, _MEDIA_TYPE)
