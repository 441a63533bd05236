"""Routes that list, move and release claims. Not in Docker's API."""

from __future__ import annotations

from fastapi import APIRouter

from api.errors import InvalidArgument
from api.http.bodies import EmptyResponse, JsonResponse
from api.http.openapi import describe
from api.types.claims import ClaimStatus
from manager.claims.operations import list_claims, move_claim, release_claim
from manager.routes.arguments import Query
from manager.routes.envs import Cluster

router = APIRouter()


@router.get("/cluster/claims", openapi_extra=describe(list[ClaimStatus]))
async def get_claims(env: Cluster) -> JsonResponse:
    """List the claims of stateful services."""
    return JsonResponse(list_claims(env))


@router.post(
    "/cluster/claims/{name}/move",
    openapi_extra=describe(None, status=204, query={"node": (str, "The node's name or id.")}),
)
async def post_move(name: str, env: Cluster, query: Query) -> EmptyResponse:
    """Bind a slot to another node."""
    if not (node := query.text("node")):
        raise InvalidArgument("the parameter node is missing")
    await move_claim(env, name, node)
    return EmptyResponse(204)


@router.delete("/cluster/claims/{name}", openapi_extra=describe(None, status=204))
async def delete_claim(name: str, env: Cluster) -> EmptyResponse:
    """Release a claim, so that its slot can start on any node."""
    await release_claim(env, name)
    return EmptyResponse(204)
