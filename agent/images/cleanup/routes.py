"""The node's part of `skep image ls` and `skep image prune`. Managers call it by tunnel."""

from __future__ import annotations

from starlette.requests import Request

from agent.images.cleanup.collector import ImageCollector
from agent.images.cleanup.inventory import list_images
from agent.swarm.env import SwarmEnv
from engine.routes.envs import OwnImages
from skep.api.errors import Unavailable
from skep.api.http.bodies import JsonResponse
from skep.api.http.image_prune import PRUNE_PARAMETERS, parse_prune_options
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate
from skep.api.http.query import Query
from skep.api.http.routing import Router
from skep.api.types.distribution.image_cleanup import NodePruneReport, StoredImage

router = Router()


@router.get("/skep/images", openapi_extra=describe(list[StoredImage]))
async def get_node_images(env: OwnImages) -> JsonResponse:
    """List this node's images, and whether each is automatic or a user's."""
    return JsonResponse(list_images(env))


@router.post("/skep/images/prune", openapi_extra=describe(NodePruneReport, query=PRUNE_PARAMETERS))
async def post_node_images_prune(request: Request, env: OwnImages, query: Query) -> JsonResponse:
    """Remove this node's automatic images that the swarm does not need."""
    unused_for_ns, is_dry_run = parse_prune_options(query)
    swarm: SwarmEnv = request.app.state.swarm_env
    if swarm.membership.node is None:
        raise Unavailable("this node is not part of a swarm: use `docker image prune`")
    collector: ImageCollector = request.app.state.image_collector
    report = await collector.prune(env, unused_for_ns, is_dry_run=is_dry_run)
    annotate(request.scope, error=report.Error, dry_run=is_dry_run, images=len(report.Images))
    return JsonResponse(report)
