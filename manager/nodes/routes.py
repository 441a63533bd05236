"""Routes under /nodes."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter
from starlette.responses import Response

from manager.nodes.operations import remove_node, update_node
from manager.nodes.queries import inspect_node, list_nodes
from manager.orchestrator.drain.operations import drain_node, inspect_drain, plan_drain
from manager.routing.dependencies import Cluster, Query, body
from manager.routing.object_version import parse_object_version
from skep.api.http.bodies import EmptyResponse, JsonResponse
from skep.api.http.lists import PageResponse, describe_list, parse_page
from skep.api.http.openapi import describe
from skep.api.types.cluster.drain_plans import DrainPlan
from skep.api.types.nodes import ROLE_CHANGE_HEADER, DrainRequest, DrainStatus, Node, NodeSpec

router = APIRouter()


@router.get("/nodes", openapi_extra=describe_list(Node))
async def get_nodes(env: Cluster, query: Query) -> Response:
    """List nodes."""
    return PageResponse(await list_nodes(env, query.filters(), parse_page(query, "node")))


@router.get("/nodes/{ref}")
async def get_node(ref: str, env: Cluster) -> JsonResponse:
    """Show one node."""
    return JsonResponse(await inspect_node(env, ref))


@router.delete("/nodes/{ref}")
async def delete_node(ref: str, env: Cluster, query: Query) -> EmptyResponse:
    """Remove a node: 400 if it is a manager, or if it is up and `force` is not set."""
    await remove_node(env, ref, force=query.boolean("force"))
    return EmptyResponse(200)


@router.post("/nodes/{ref}/update")
async def post_node(
    ref: str, env: Cluster, query: Query, spec: Annotated[NodeSpec, body(NodeSpec)]
) -> Response:
    """Replace a node's spec: role, availability, labels."""
    if node_id := await update_node(env, ref, parse_object_version("node", query), spec):
        return Response(headers={ROLE_CHANGE_HEADER: node_id})
    return EmptyResponse(200)


@router.post("/nodes/{ref}/drain", openapi_extra=describe(DrainStatus))
async def post_drain(
    ref: str, env: Cluster, request: Annotated[DrainRequest, body(DrainRequest, optional=True)]
) -> JsonResponse:
    """Start draining a node, or change the deadline of a drain in progress."""
    return JsonResponse(await drain_node(env, ref, request))


@router.get("/nodes/{ref}/drain", openapi_extra=describe(DrainStatus))
async def get_drain(ref: str, env: Cluster) -> JsonResponse:
    """Show a node's last drain, and the tasks that it waits for."""
    return JsonResponse(inspect_drain(env, ref))


@router.get("/nodes/{ref}/drain/plan", openapi_extra=describe(DrainPlan))
async def get_drain_plan(ref: str, env: Cluster, query: Query) -> JsonResponse:
    """Preview a drain: show its risks, and the tasks that it would move.

    Each `with` parameter names another node to drain. `deadline` is in nanoseconds from now.
    """
    request = DrainRequest(Deadline=query.integer("deadline") if "deadline" in query else None)
    return JsonResponse(await plan_drain(env, [ref, *query.texts("with")], request))
