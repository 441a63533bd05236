"""Login, user and token routes. Not in Docker's API."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager
from typing import Annotated

from fastapi import APIRouter, Depends, Request

from manager.access.feed import AccessEnv
from manager.access.logins.certificates import log_in_with_token, start_session_with_token
from manager.access.logins.core.tokens import Caller
from manager.access.logins.operations import (
    create_token,
    create_user,
    list_tokens,
    list_users,
    log_out,
    remove_user,
    revoke,
    revoke_user,
    update_user,
)
from manager.access.store import FORCE_QUERY
from manager.routing.dependencies import Query, body, get_cluster_env
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.http.authentication import limit_failures
from skep.api.http.bodies import EmptyResponse, JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate, get_access_request, get_principal, get_rights
from skep.api.types.auth.logins import (
    AccessChangeResponse,
    CredentialStatus,
    GroupChange,
    LoginResponse,
    SessionRequest,
    TokenLoginRequest,
    TokenResponse,
    TokenSpec,
    UserSpec,
    UserStatus,
)

Env = Annotated[AccessEnv, Depends(get_cluster_env)]

router = APIRouter()

_CHANGE = describe(AccessChangeResponse, query=FORCE_QUERY)
_USER_QUERY = {"user": (str, "List only the credentials of this user.")}


def limit_failed_logins(request: Request) -> AbstractAsyncContextManager[None]:
    """Return a context manager that rate-limits failed logins by client address."""
    principal = get_principal(request.scope)
    return limit_failures(request.app.state.login_failures, principal.address or principal.name)


@router.post("/cluster/access/login", openapi_extra=describe(LoginResponse))
async def post_login(
    env: Env, request: Request, login: Annotated[TokenLoginRequest, body(TokenLoginRequest)]
) -> JsonResponse:
    """Exchange a token and a signing request for a certificate."""
    annotate(request.scope, method="token")
    async with limit_failed_logins(request):
        response = await log_in_with_token(env, login)
    annotate(request.scope, user=response.User)
    return JsonResponse(response)


@router.post("/cluster/access/login/session", openapi_extra=describe(TokenResponse))
async def post_session_login(
    env: Env, request: Request, login: Annotated[SessionRequest, body(SessionRequest)]
) -> JsonResponse:
    """Exchange a token for a session, which is a short-lived token."""
    annotate(request.scope, method="token")
    async with limit_failed_logins(request):
        response = await start_session_with_token(env, login)
    annotate(request.scope, user=response.User, credential=response.ID[:12])
    return JsonResponse(response)


@router.post("/cluster/access/logout", openapi_extra=describe(AccessChangeResponse))
async def post_logout(env: Env, request: Request) -> JsonResponse:
    """Revoke the certificate or token of this request."""
    return JsonResponse(await log_out(env, _get_caller(request)))


@router.get("/cluster/access/users", openapi_extra=describe(list[UserStatus]))
async def get_users(env: Env) -> JsonResponse:
    """List the users."""
    return JsonResponse(list_users(env))


@router.post("/cluster/access/users", openapi_extra=describe(None, status=201))
async def post_user(
    env: Env, request: Request, spec: Annotated[UserSpec, body(UserSpec)]
) -> EmptyResponse:
    """Create a user."""
    annotate(request.scope, name=spec.Name, groups=spec.Groups)
    await create_user(env, spec)
    return EmptyResponse(201)


@router.post("/cluster/access/users/{name:path}/update", openapi_extra=_CHANGE)
async def post_user_update(
    env: Env, request: Request, name: str, change: Annotated[GroupChange, body(GroupChange)]
) -> JsonResponse:
    """Change the groups of a user."""
    annotate(request.scope, added=change.Add, removed=change.Remove)
    return JsonResponse(await update_user(env, name, change))


@router.post("/cluster/access/users/{name:path}/revoke", openapi_extra=_CHANGE)
async def post_user_revoke(env: Env, name: str) -> JsonResponse:
    """Revoke all tokens and certificates of a user."""
    return JsonResponse(await revoke_user(env, name))


@router.delete("/cluster/access/users/{name:path}", openapi_extra=_CHANGE)
async def delete_user(env: Env, name: str) -> JsonResponse:
    """Remove a user, along with their credentials and grants."""
    return JsonResponse(await remove_user(env, name))


@router.post("/cluster/access/tokens", openapi_extra=describe(TokenResponse, status=201))
async def post_token(
    env: Env, request: Request, spec: Annotated[TokenSpec, body(TokenSpec)]
) -> JsonResponse:
    """Create a token. Only this response shows it."""
    caller = _get_caller(request)
    annotate(request.scope, name=spec.User or caller.name, one_time=spec.OneTime)
    response = await create_token(env, caller, spec)
    annotate(request.scope, credential=response.ID[:12])
    return JsonResponse(response, 201)


@router.get(
    "/cluster/access/credentials", openapi_extra=describe(list[CredentialStatus], query=_USER_QUERY)
)
async def get_credentials(env: Env, request: Request, query: Query) -> JsonResponse:
    """List valid tokens and certificates: the sender's own, or all for an administrator."""
    return JsonResponse(list_tokens(env, _get_caller(request), query.text("user")))


@router.delete("/cluster/access/credentials/{ref}", openapi_extra=_CHANGE)
async def delete_credential(env: Env, request: Request, ref: str) -> JsonResponse:
    """Revoke a token or certificate, and all credentials obtained with it."""
    return JsonResponse(await revoke(env, _get_caller(request), ref))


def _get_caller(request: Request) -> Caller:
    access_request = get_access_request(request.scope)
    is_admin = get_rights(request.scope) is UNRESTRICTED
    if access_request is None:
        return Caller("", is_admin)
    return Caller(access_request.user, is_admin, access_request.principal.credential_id)
