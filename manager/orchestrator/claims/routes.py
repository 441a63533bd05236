"""Routes that list, adopt, move and release claims. Not in Docker's API."""

from __future__ import annotations

from urllib.parse import quote

from fastapi import APIRouter, Response

from manager.orchestrator.claims.adopt import adopt
from manager.orchestrator.claims.operations import list_claims, move_claim, release_claim
from manager.routing.dependencies import Cluster, Query
from skep.api.errors import InvalidArgument
from skep.api.http.bodies import EmptyResponse, JsonResponse
from skep.api.http.openapi import describe
from skep.api.types.data.claims import WARNING_HEADER, ClaimStatus

router = APIRouter()

_MAX_WARNINGS = 5  # clients limit the length of a header


@router.get("/cluster/claims", openapi_extra=describe(list[ClaimStatus]))
async def get_claims(env: Cluster) -> JsonResponse:
    """List the claims of volumes and of stateful slots."""
    return JsonResponse(list_claims(env))


@router.post(
    "/cluster/claims/adopt",
    openapi_extra=describe(
        list[ClaimStatus],
        query={
            "name": (str, "The name of a service, or of a volume."),
            "node": (str, "The node that has the data; by default the only one with the volume."),
        },
    ),
)
async def post_adopt(env: Cluster, query: Query) -> JsonResponse:
    """Pin a service's volumes to the node that already has them."""
    if not (name := query.text("name")):
        raise InvalidArgument("the parameter name is missing")
    return JsonResponse(await adopt(env, name, query.text("node")))


@router.post(
    "/cluster/claims/{name}/move",
    openapi_extra=describe(None, status=204, query={"node": (str, "The node's name or id.")}),
)
async def post_move(name: str, env: Cluster, query: Query) -> Response:
    """Bind a slot or a volume to another node."""
    if not (node := query.text("node")):
        raise InvalidArgument("the parameter node is missing")
    return respond_with_warnings(await move_claim(env, name, node))


@router.delete("/cluster/claims/{name}", openapi_extra=describe(None, status=204))
async def delete_claim(name: str, env: Cluster) -> Response:
    """Release a claim, so that its tasks can start on any node."""
    return respond_with_warnings(await release_claim(env, name))


def respond_with_warnings(warnings: list[str]) -> Response:
    """Return an empty response with a header that lists a few warnings and counts the rest."""
    if not warnings:
        return EmptyResponse(204)
    if (others := len(warnings) - _MAX_WARNINGS) > 0:
        warnings = [*warnings[:_MAX_WARNINGS], f"further warnings, not shown: {others}"]
    text = "\n".join(warnings)
    return Response(status_code=204, headers={WARNING_HEADER: quote(text)})
