"""The routes that seal values, and those under /cluster/sealing-keys."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter

from manager.routing.dependencies import Cluster, body
from manager.secrets.sealed.operations import (
    list_keys,
    reseal_values,
    retire_key,
    rotate_key,
    seal_values,
)
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.types.deploys.sealed_secrets import (
    ResealRequest,
    SealingKeyStatus,
    SealRequest,
    SealResponse,
)

router = APIRouter()

_SealBody = Annotated[SealRequest, body(SealRequest)]
_ResealBody = Annotated[ResealRequest, body(ResealRequest)]


@router.post("/stacks/{name}/seal", openapi_extra=describe(SealResponse))
async def post_stack_seal(name: str, env: Cluster, request: _SealBody) -> JsonResponse:
    """Encrypt values for one secret of a stack, or of the stacks that match a pattern."""
    return JsonResponse(await seal_values(env, name, request))


@router.post("/stacks/{name}/reseal", openapi_extra=describe(SealResponse))
async def post_stack_reseal(name: str, env: Cluster, request: _ResealBody) -> JsonResponse:
    """Encrypt sealed values again with the active key, and return those that change."""
    return JsonResponse(await reseal_values(env, name, request))


@router.get("/cluster/sealing-keys", openapi_extra=describe(list[SealingKeyStatus]))
async def get_sealing_keys(env: Cluster) -> JsonResponse:
    """List the ids and states of the sealing keys, newest first."""
    return JsonResponse(list_keys(env))


@router.post("/cluster/sealing-keys/rotate", openapi_extra=describe(list[SealingKeyStatus]))
async def post_sealing_key_rotate(env: Cluster) -> JsonResponse:
    """Create a sealing key. The older keys still open their values."""
    return JsonResponse(await rotate_key(env))


@router.post("/cluster/sealing-keys/{ref}/retire", openapi_extra=describe(list[SealingKeyStatus]))
async def post_sealing_key_retire(ref: str, env: Cluster) -> JsonResponse:
    """Erase a sealing key, so that its values no longer open: 409 for the active key."""
    return JsonResponse(await retire_key(env, ref))
