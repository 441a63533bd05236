"""OpenID Connect login routes. Not in Docker's API."""

from __future__ import annotations

from functools import partial
from typing import Annotated

from fastapi import APIRouter, Depends, Request

from manager.access.logins.routes import limit_failed_logins
from manager.access.oidc.login import (
    OidcEnv,
    list_providers,
    log_in_with_id_token,
    start_session_with_id_token,
)
from manager.routing.dependencies import body, get_cluster_env
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate
from skep.api.types.auth.logins import (
    IdTokenLoginRequest,
    IdTokenSessionRequest,
    LoginResponse,
    TokenResponse,
)
from skep.api.types.auth.providers import LoginProvider

Env = Annotated[OidcEnv, Depends(get_cluster_env)]

router = APIRouter()


@router.get("/cluster/access/login/providers", openapi_extra=describe(list[LoginProvider]))
async def get_providers(env: Env) -> JsonResponse:
    """List the providers, with the settings that a client needs to get an ID token."""
    return JsonResponse(list_providers(env))


@router.post("/cluster/access/login/oidc", openapi_extra=describe(LoginResponse))
async def post_id_token_login(
    env: Env, request: Request, login: Annotated[IdTokenLoginRequest, body(IdTokenLoginRequest)]
) -> JsonResponse:
    """Exchange an ID token and a signing request for a certificate."""
    annotate(request.scope, method="oidc", provider=login.Provider)
    async with limit_failed_logins(request):
        return JsonResponse(
            await log_in_with_id_token(env, login, partial(annotate, request.scope))
        )


@router.post("/cluster/access/login/oidc/session", openapi_extra=describe(TokenResponse))
async def post_id_token_session_login(
    env: Env,
    request: Request,
    login: Annotated[IdTokenSessionRequest, body(IdTokenSessionRequest)],
) -> JsonResponse:
    """Exchange an ID token for a session, which is a short-lived token."""
    annotate(request.scope, method="oidc", provider=login.Provider)
    async with limit_failed_logins(request):
        response = await start_session_with_id_token(env, login, partial(annotate, request.scope))
    annotate(request.scope, credential=response.ID[:12])
    return JsonResponse(response)
