"""The routes behind `skep audit`."""

from __future__ import annotations

from fastapi import APIRouter, Request

from manager.access import audit
from manager.routing.dependencies import Cluster, LocalApi, Query
from skep.api.audit.recorder import SEARCH_PARAMETERS, AuditRecorder
from skep.api.audit.search import parse_query
from skep.api.http.bodies import JsonResponse, while_connected
from skep.api.http.openapi import describe
from skep.api.http.principals import get_rights
from skep.api.types.audit import AuditPage

router = APIRouter()

_PARAMETERS = {**SEARCH_PARAMETERS, "node": (str, "Search only this node. Repeatable.")}


@router.get("/cluster/audit", openapi_extra=describe(AuditPage, query=_PARAMETERS))
async def get_cluster_audit(
    request: Request, arguments: Query, cluster: Cluster, call_locally: LocalApi
) -> JsonResponse:
    """Search the audit logs of all managers and nodes. Warnings name those that did not respond."""
    query = audit.restrict_query(parse_query(arguments), get_rights(request.scope))
    env = audit.AuditSearchEnv(
        node_id=cluster.node_id,
        nodes=list(cluster.store.view().nodes),
        call_locally=call_locally,
        managers=request.app.state.manager_client,
        open_stream=request.app.state.open_stream,
    )
    search = audit.search_cluster(env, query, arguments.texts("node"))
    return JsonResponse(await while_connected(request, search))


@router.get("/skep/audit", openapi_extra=describe(AuditPage, query=SEARCH_PARAMETERS))
async def get_local_audit(request: Request, arguments: Query) -> JsonResponse:
    """Search the audit log of this manager."""
    recorder: AuditRecorder = request.app.state.audit
    return JsonResponse(await recorder.search(arguments))
