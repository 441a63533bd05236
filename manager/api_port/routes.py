"""Routes for `skep cluster tls`. Not in Docker's API."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Depends, Request

from manager.api_port.ports import ApiPortEnv, inspect_ports, rotate_authorities
from manager.routing.dependencies import get_cluster_env
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate
from skep.api.types.auth.api_port import STATUS_PATH, ApiPortStatus

Env = Annotated[ApiPortEnv, Depends(get_cluster_env)]

router = APIRouter()


@router.get(STATUS_PATH, openapi_extra=describe(ApiPortStatus))
async def get_tls_status(env: Env) -> JsonResponse:
    """Show the settings of the API's TLS port, its CAs, and its state on each node."""
    return JsonResponse(inspect_ports(env))


@router.post(f"{STATUS_PATH}/rotate", openapi_extra=describe(ApiPortStatus))
async def post_tls_rotate(env: Env, request: Request) -> JsonResponse:
    """Replace the CAs of the API's TLS port."""
    status = await rotate_authorities(env)
    annotate(request.scope, fingerprint=status.Fingerprint)
    return JsonResponse(status)
