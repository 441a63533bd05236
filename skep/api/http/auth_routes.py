"""The routes of `skep auth`, which each daemon and manager answers from its own policy."""

from __future__ import annotations

import time

from starlette.requests import Request

from skep.api.access.review import choose_rights, decide, describe_user, parse_question
from skep.api.http.bodies import JsonResponse
from skep.api.http.enforcer import PolicyEnforcer
from skep.api.http.openapi import describe
from skep.api.http.principals import get_principal, get_rights
from skep.api.http.query import parse_query
from skep.api.http.routing import Router
from skep.api.types.access import AccessDecision, WhoAmI

router = Router()

_QUESTION_QUERY = {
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


@router.get("/access/can-i", openapi_extra=describe(AccessDecision, query=_QUESTION_QUERY))
async def get_can_i(request: Request) -> JsonResponse:
    """Check whether the sender has a right."""
    enforcer: PolicyEnforcer = request.app.state.enforcer
    query, lists = await parse_query(request), request.query_params
    question = parse_question(
        query.text("verb"), query.text("kind"), query.text("stack"), lists.getlist("entitlement")
    )
    source, index, own = enforcer.source, enforcer.roles.index, get_rights(request.scope)
    rights = choose_rights(source, index, own, query.text("user"), lists.getlist("group"))
    return JsonResponse(decide(rights, question))
