"""The node's part of `skep image ls` and `skep image prune`. Managers call it by tunnel."""

from __future__ import annotations

from starlette.requests import Request

from agent.images.cleanup.collector import ImageCollector
from agent.images.cleanup.inventory import list_images
from agent.swarm.env import SwarmEnv
from engine.images.access.views import list_scopes, restrict_to_scopes
from engine.images.env import ImagesEnv
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Unavailable
from skep.api.http.bodies import JsonResponse
from skep.api.http.image_prune import PRUNE_PARAMETERS, parse_prune_options
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate, get_operation, get_rights
from skep.api.http.query import Query
from skep.api.http.routing import Router
from skep.api.types.image_cleanup import NodePruneReport, StoredImage

router = Router()


@router.get("/skep/images", openapi_extra=describe(list[StoredImage]))
async def get_node_images(request: Request) -> JsonResponse:
    """List this node's images, and whether each is automatic or a user's."""
    return JsonResponse(list_images(_get_view(request)))


@router.post("/skep/images/prune", openapi_extra=describe(NodePruneReport, query=PRUNE_PARAMETERS))
async def post_node_images_prune(request: Request, query: Query) -> JsonResponse:
    """Remove this node's automatic images that the swarm does not need."""
    unused_for_ns, is_dry_run = parse_prune_options(query)
    swarm: SwarmEnv = request.app.state.swarm_env
    if swarm.membership.node is None:
        raise Unavailable("this node is not part of a swarm: use `docker image prune`")
    collector: ImageCollector = request.app.state.image_collector
    report = await collector.prune(_get_view(request), unused_for_ns, is_dry_run=is_dry_run)
    annotate(request.scope, error=report.Error, dry_run=is_dry_run, images=len(report.Images))
    return JsonResponse(report)


def _get_view(request: Request) -> ImagesEnv:
    """Return the caller's images. Only a right in the whole cluster lists the shared ones too."""
    env: ImagesEnv = request.app.state.images_env
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return env
    verb = get_operation(request.scope).action
    scope_names = list_scopes(rights, verb, "image")
    include_shared = verb == "list" and scope_names is UNRESTRICTED
    return restrict_to_scopes(env, rights, scope_names, include_shared=include_shared)
