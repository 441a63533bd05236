"""The node's compatibility level. In a swarm, the node follows the cluster's."""

from __future__ import annotations

from typing import Annotated

from starlette.requests import Request

from agent.startup.origin import set_node_level
from agent.swarm.networks import NodeNetworksEnv
from skep.api.compatibility import Compatibility
from skep.api.errors import Conflict
from skep.api.http.bodies import JsonResponse, body
from skep.api.http.openapi import describe
from skep.api.http.routing import Router

router = Router()


@router.get("/skep/compatibility", openapi_extra=describe(Compatibility))
async def get_node_compatibility(request: Request) -> JsonResponse:
    """Show the node's compatibility level."""
    return JsonResponse(Compatibility(request.app.state.system_env.settings.compatibility_level))


@router.post("/skep/compatibility", openapi_extra=describe(Compatibility))
async def post_node_compatibility(
    request: Request, wanted: Annotated[Compatibility, body(Compatibility)]
) -> JsonResponse:
    """Set the compatibility level of a node outside a swarm: 409 in a swarm."""
    node: NodeNetworksEnv = request.app.state.node_networks
    await node.wait_for_status()
    if node.status().in_swarm:
        raise Conflict("this node has the compatibility level of its swarm: set it on a manager")
    await set_node_level(request.app.state.system_env.settings, wanted.Level)
    return JsonResponse(wanted)
