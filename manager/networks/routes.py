"""Routes for swarm-scoped networks. The agent merges in the node's local networks."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Request
from msgspec import UNSET
from msgspec.structs import replace
from starlette.responses import Response

from manager.networks.operations import create_network, remove_network
from manager.networks.queries import inspect_network, list_networks
from manager.routing.dependencies import Cluster, Query, body
from skep.api.access.request import OwnedObject
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.http.bodies import EmptyResponse, JsonResponse
from skep.api.http.lists import PageResponse, describe_list, parse_page
from skep.api.http.principals import get_access_request
from skep.api.types.networks import Network, NetworkCreateRequest
from skep.api.versions import get_api_version

router = APIRouter()

# The API version that added `Status` to the response of a network inspect.
_STATUS_SINCE = (1, 52)


@router.get("/networks", openapi_extra=describe_list(Network))
async def get_networks(env: Cluster, query: Query) -> Response:
    """List swarm-scoped networks."""
    return PageResponse(await list_networks(env, parse_page(query, "network"), query.filters()))


@router.post("/networks/create")
async def post_network(
    env: Cluster, create_request: Annotated[NetworkCreateRequest, body(NetworkCreateRequest)]
) -> JsonResponse:
    """Create a swarm-scoped network: 409 if its name is taken."""
    return JsonResponse(await create_network(env, create_request), status=201)


@router.get("/networks/{ref}")
async def get_network(ref: str, env: Cluster, query: Query, request: Request) -> JsonResponse:
    """Inspect a swarm-scoped network. `Status` is included from API 1.52."""
    network = await inspect_network(
        env, _authorize(request, ref), is_verbose=query.boolean("verbose")
    )
    has_status = get_api_version(request) >= _STATUS_SINCE
    return JsonResponse(network if has_status else replace(network, Status=UNSET))


@router.delete("/networks/{ref}")
async def delete_network(ref: str, env: Cluster, request: Request) -> EmptyResponse:
    """Remove a swarm-scoped network: 400 while services use it."""
    await remove_network(env, _authorize(request, ref))
    return EmptyResponse()


def _authorize(request: Request, ref: str) -> str:
    """Check the user's right on a network, and return its id. Errors: NotFound, MissingRight.

    The check cannot be declared in the operations table, because daemons use the same table, and
    they do not know who owns a swarm network.
    """
    access = get_access_request(request.scope)
    if access is None or access.rights is UNRESTRICTED:
        return ref
    owned: OwnedObject = request.app.state.enforcer.source.find_owner(access)
    access.rights.require(access.operation.action, "network", owned.stack, ref)
    return owned.id
