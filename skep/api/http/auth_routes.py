"""Routes for `skep auth`. Each daemon and manager serves them from its own copy of the policy."""

from __future__ import annotations

import time

from starlette.requests import Request

from skep.api.access.review import decide, describe_user, parse_access_query, resolve_rights
from skep.api.http.bodies import JsonResponse
from skep.api.http.enforcer import PolicyEnforcer
from skep.api.http.openapi import describe
from skep.api.http.principals import get_principal, get_rights
from skep.api.http.query import parse_query
from skep.api.http.routing import Router
from skep.api.types.auth.access import AccessDecision, WhoAmI

router = Router()

_CAN_I_PARAMETERS = {
    "verb": (str, "The verb of the right."),
    "kind": (str, "The kind of object."),
    "stack": (str, "The stack; by default, any scope suffices."),
    "entitlement": (list[str], "Entitlements that are needed too."),
    "user": (str, "Ask for this user instead. Only for administrators."),
    "group": (list[str], "The groups of that user."),
}


@router.get("/access/whoami", openapi_extra=describe(WhoAmI))
async def get_whoami(request: Request) -> JsonResponse:
    """Show the sender's name, groups, grants and rights."""
    enforcer: PolicyEnforcer = request.app.state.enforcer
    principal, rights = get_principal(request.scope), get_rights(request.scope)
    return JsonResponse(
        describe_user(principal, enforcer.source, enforcer.roles.index, rights, time.time())
    )


@router.get("/access/can-i", openapi_extra=describe(AccessDecision, query=_CAN_I_PARAMETERS))
async def get_can_i(request: Request) -> JsonResponse:
    """Check whether the sender has a right."""
    enforcer: PolicyEnforcer = request.app.state.enforcer
    query = await parse_query(request)
    question = parse_access_query(
        query.text("verb"), query.text("kind"), query.text("stack"), query.texts("entitlement")
    )
    source, index, caller_rights = enforcer.source, enforcer.roles.index, get_rights(request.scope)
    rights = resolve_rights(source, index, caller_rights, query.text("user"), query.texts("group"))
    return JsonResponse(decide(rights, question))
