"""The routes behind `skep stack rm` of a preview."""

from __future__ import annotations

from functools import partial

from fastapi import APIRouter

from manager.previews.core.progress import describe_removal
from manager.previews.removal import begin_removal
from manager.routing.dependencies import Cluster
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.types.deploys.environments import PreviewRemoval

router = APIRouter()


@router.delete("/stacks/{name}/preview", openapi_extra=describe(PreviewRemoval))
async def delete_preview(name: str, env: Cluster) -> JsonResponse:
    """Start the removal of a preview and its volumes: 404 if the stack is no preview."""
    if env.rights is not UNRESTRICTED:
        env.rights.require("delete", "service", name)
        env.rights.require("delete", "volume", name)
    await env.store.update(partial(begin_removal, stack=name))
    return JsonResponse(describe_removal(env.store.view(), name))


@router.get("/stacks/{name}/removal", openapi_extra=describe(PreviewRemoval))
async def get_removal(name: str, env: Cluster) -> JsonResponse:
    """Show what the removal of a preview waits for, or what it has left."""
    return JsonResponse(describe_removal(env.store.view(), name))
