"""The route through which managers search this node's audit log."""

from __future__ import annotations

from starlette.requests import Request

from agent.access.audit import NodeAudit
from skep.api.audit.recorder import SEARCH_PARAMETERS
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.query import Query
from skep.api.http.routing import Router
from skep.api.types.audit import AuditPage

router = Router()

_PARAMETERS = {**SEARCH_PARAMETERS, "manager": (bool, "Include the records of the node's manager.")}


@router.get("/skep/audit", openapi_extra=describe(AuditPage, query=_PARAMETERS))
async def get_local_audit(request: Request, arguments: Query) -> JsonResponse:
    """Search the audit log of this node."""
    audit: NodeAudit = request.app.state.audit
    return JsonResponse(await audit.search(arguments, with_manager=arguments.boolean("manager")))
