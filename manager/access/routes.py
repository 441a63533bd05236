"""Routes for the access policy and `skep audit`. Not in Docker's API."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Depends, Request

from manager.access import audit
from manager.access.feed import AccessEnv
from manager.access.policy import (
    add_grant,
    apply_policy,
    inspect_policy,
    list_grants,
    list_scopes,
    remove_grant,
    remove_policy,
)
from manager.access.store import FORCE_QUERY
from manager.routing.dependencies import Cluster, LocalApi, Query, body, get_cluster_env
from skep.api.audit.recorder import SEARCH_PARAMETERS, AuditRecorder
from skep.api.audit.search import parse_query
from skep.api.http import auth_routes
from skep.api.http.bodies import JsonResponse, cancel_on_disconnect
from skep.api.http.enforcer import PolicyEnforcer
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate, get_rights
from skep.api.types.auth.access import AccessChange, AccessPolicy, Grant, ScopeStatus
from skep.api.types.auth.audit import AuditPage

Env = Annotated[AccessEnv, Depends(get_cluster_env)]

router = APIRouter()
for route in auth_routes.router.routes:  # daemons serve them too
    router.get(route.path, openapi_extra=dict(route.openapi_extra or {}))(route.endpoint)

_APPLY_QUERY = {**FORCE_QUERY, "dry-run": (bool, "Only return the changes and warnings.")}

_PARAMETERS = {**SEARCH_PARAMETERS, "node": (str, "Search only this node. Repeatable.")}


@router.get("/cluster/access", openapi_extra=describe(AccessPolicy))
async def get_policy(env: Env) -> JsonResponse:
    """Show the access policy: 404 if there is none."""
    return JsonResponse(inspect_policy(env))


@router.post("/cluster/access", openapi_extra=describe(AccessChange, query=_APPLY_QUERY))
async def post_policy(
    env: Env,
    query: Query,
    request: Request,
    policy: Annotated[AccessPolicy, body(AccessPolicy)],
) -> JsonResponse:
    """Replace the access policy, and wait until the nodes enforce it."""
    is_dry_run = query.strict_boolean("dry-run")
    annotate(request.scope, name="policy", dry_run=is_dry_run)
    change = await apply_policy(env, policy, is_dry_run=is_dry_run)
    annotate(request.scope, changes=change.Changes)
    return JsonResponse(change)


@router.delete("/cluster/access", openapi_extra=describe(AccessChange, query=FORCE_QUERY))
async def delete_policy(env: Env, request: Request) -> JsonResponse:
    """Remove the access policy, so that everybody who reaches the API is an administrator."""
    annotate(request.scope, name="policy")
    return JsonResponse(await remove_policy(env))


@router.get("/cluster/access/scopes", openapi_extra=describe(list[ScopeStatus]))
async def get_scopes(env: Env) -> JsonResponse:
    """List the caller's scopes, with their limits and quota usage."""
    return JsonResponse(list_scopes(env))


@router.get("/cluster/access/grants", openapi_extra=describe(list[Grant]))
async def get_grants(env: Env, request: Request) -> JsonResponse:
    """List the grants in the scopes that the sender manages."""
    return JsonResponse(list_grants(env, get_rights(request.scope)))


@router.post("/cluster/access/grants/create", openapi_extra=describe(AccessChange))
async def post_grant(
    env: Env, request: Request, grant: Annotated[Grant, body(Grant)]
) -> JsonResponse:
    """Add a grant, or replace its entitlements. The caller must hold every right it grants."""
    _annotate_grant(request, grant)
    return JsonResponse(await add_grant(env, grant, get_rights(request.scope)))


@router.post(
    "/cluster/access/grants/remove", openapi_extra=describe(AccessChange, query=FORCE_QUERY)
)
async def post_grant_removal(
    env: Env, request: Request, grant: Annotated[Grant, body(Grant)]
) -> JsonResponse:
    """Remove a grant, whatever its entitlements."""
    _annotate_grant(request, grant)
    return JsonResponse(await remove_grant(env, grant, get_rights(request.scope)))


def _annotate_grant(request: Request, grant: Grant) -> None:
    enforcer: PolicyEnforcer = request.app.state.enforcer
    scope = enforcer.roles.index.scopes.by_name.get(grant.Scope)
    annotate(
        request.scope,
        name=grant.User or grant.Group,
        stack=scope.first_stack if scope else "",
        role=grant.Role,
        scope_name=grant.Scope,
        entitlements=list(map(str, grant.Entitlements)),
    )


@router.get("/cluster/audit", openapi_extra=describe(AuditPage, query=_PARAMETERS))
async def get_cluster_audit(
    request: Request, arguments: Query, cluster: Cluster, call_locally: LocalApi
) -> JsonResponse:
    """Search the audit logs of all managers and nodes. Warn about nodes that do not respond."""
    query = audit.restrict_query(parse_query(arguments), get_rights(request.scope))
    env = audit.AuditSearchEnv(
        node_id=cluster.node_id,
        nodes=list(cluster.store.view().nodes),
        call_locally=call_locally,
        managers=request.app.state.manager_client,
        open_stream=request.app.state.open_stream,
    )
    search = audit.search_cluster(env, query, arguments.texts("node"))
    return JsonResponse(await cancel_on_disconnect(request, search))


@router.get("/skep/audit", openapi_extra=describe(AuditPage, query=SEARCH_PARAMETERS))
async def get_local_audit(request: Request, arguments: Query) -> JsonResponse:
    """Search the audit log of this manager."""
    recorder: AuditRecorder = request.app.state.audit
    return JsonResponse(await recorder.search(arguments))
