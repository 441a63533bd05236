"""The `/networks` routes: local networks and, on a manager, swarm-scoped networks."""

from __future__ import annotations

import dataclasses
from contextlib import suppress
from functools import partial
from operator import attrgetter
from typing import Annotated

from msgspec import UNSET
from msgspec.structs import replace
from starlette.requests import Request
from starlette.responses import Response

from agent.networks.operations import (
    NodeNetworksEnv,
    create_node_network,
    inspect_node_network,
    list_node_networks,
    prune_node_networks,
    remove_node_network,
)
from agent.overlay.mtu import diagnose_mtu
from engine.access.networks import NetworkGuard
from engine.access.stores import restrict_networks
from engine.containers.in_use import networks_in_use
from engine.overlay.doctor import diagnose
from engine.routes.envs import Containers, get_compatibility_level
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import NotFound
from skep.api.filters import to_prune_filters
from skep.api.http.bodies import EmptyResponse, JsonResponse, body
from skep.api.http.lists import PageResponse, describe_list, parse_page
from skep.api.http.openapi import describe
from skep.api.http.principals import (
    delegate_audit,
    get_annotations,
    get_operation,
    get_principal,
    get_rights,
)
from skep.api.http.query import Form, Query
from skep.api.http.routing import Depends, Router
from skep.api.paging import Page, select_page
from skep.api.types.networks import Network, NetworkCreateRequest
from skep.api.versions import get_api_version

router = Router()

_LISTS_CONTAINERS_BEFORE = 1, 28
_ENABLE_IPV4_SINCE = 1, 48
_STATUS_SINCE = 1, 52
_get_id = attrgetter("Id")


async def _get_networks_env(request: Request) -> NodeNetworksEnv:
    env: NodeNetworksEnv = request.app.state.node_networks
    await env.wait_for_status()
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return env
    guard = NetworkGuard(request.app.state.containers_env, rights)
    engine = restrict_networks(env.engine, rights, get_operation(request.scope).action)
    principal = get_principal(request.scope)
    return dataclasses.replace(env, engine=engine, guard=guard, principal=principal)


Networks = Annotated[NodeNetworksEnv, Depends(_get_networks_env)]


@router.get("/networks", openapi_extra=describe_list(Network))
async def get_networks(env: Networks, query: Query, request: Request) -> Response:
    """List the node's networks and, on a manager, the cluster's."""
    page_request = parse_page(query, "network")
    page = Page(await list_node_networks(env, query.filters()))
    if not page_request.is_whole_list:
        by_id = sorted(page.items, key=_get_id)
        page = await select_page(
            by_id, lambda network: network.Id > page_request.after, page_request, _get_id
        )
    if get_api_version(request) < _LISTS_CONTAINERS_BEFORE:
        page = Page([await _with_containers(env, network) for network in page.items], page.cursor)
    return PageResponse(page)


@router.post("/networks/create")
async def create_network(
    env: Networks,
    request: Request,
    spec: Annotated[NetworkCreateRequest, body(NetworkCreateRequest)],
) -> JsonResponse:
    """Create a network of the node or, on a manager, of the cluster."""
    if get_api_version(request) < _ENABLE_IPV4_SINCE:
        spec = replace(spec, EnableIPv4=None)
    level = get_compatibility_level(request)
    created = await create_node_network(_delegate_audit(env, request), spec, level)
    return JsonResponse(created, status=201)


@router.post("/networks/prune")
async def prune_networks(
    request: Request, env: Networks, engine: Containers, query: Form
) -> JsonResponse:
    """Remove unused networks."""
    in_use = set(networks_in_use(engine.store))
    filters = to_prune_filters(query.filters(), get_compatibility_level(request))
    return JsonResponse(await prune_node_networks(env, filters, in_use))


@router.get("/skep/networks/differences", openapi_extra=describe(list[str]))
async def get_differences(env: Networks) -> JsonResponse:
    """Compare the node's overlay networks with the state that the managers sent."""
    return JsonResponse(await list_differences(env))


async def list_differences(env: NodeNetworksEnv) -> list[str]:
    """Return a line for each difference between the overlay networks and the managers' state."""
    interfaces, addressing = await env.list_interfaces(), env.overlay.state.addressing
    mtu_problems = diagnose_mtu(env.overlay.store.all(), interfaces, addressing)
    return await diagnose(env.overlay) + mtu_problems


@router.get("/networks/{ref:path}")
async def get_network(ref: str, env: Networks, query: Query, request: Request) -> JsonResponse:
    """Inspect a network, with its containers on this node. `Status` requires API 1.52."""
    scope, is_verbose = query.text("scope"), query.boolean("verbose")
    network = await inspect_node_network(env, ref, scope=scope, is_verbose=is_verbose)
    has_status = get_api_version(request) >= _STATUS_SINCE
    return JsonResponse(network if has_status else replace(network, Status=UNSET))


@router.delete("/networks/{ref:path}")
async def remove_network(ref: str, env: Networks, request: Request) -> EmptyResponse:
    """Remove a network; respond with 403 if it is predefined or in use."""
    await remove_node_network(_delegate_audit(env, request), ref)
    return EmptyResponse()


def _delegate_audit(env: NodeNetworksEnv, request: Request) -> NodeNetworksEnv:
    """Delegate auditing of swarm network changes to the manager, which alone knows the owner."""
    if get_annotations(request.scope) is None:
        return env
    return dataclasses.replace(
        env,
        principal=get_principal(request.scope),
        on_forwarded=partial(delegate_audit, request.scope),
    )


async def _with_containers(env: NodeNetworksEnv, network: Network) -> Network:
    with suppress(NotFound):  # it may have been removed since it was listed
        details = await inspect_node_network(env, network.Id, scope="", is_verbose=False)
        return replace(network, Containers=details.Containers)
    return network
