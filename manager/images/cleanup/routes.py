"""The routes behind `skep image ls` and `skep image prune`. The nodes apply the scopes."""

from __future__ import annotations

import asyncio
from typing import Final

from fastapi import APIRouter, Request
from msgspec.structs import replace

from manager.images.cleanup.core.listing import ImageListing, compile_filters
from manager.images.cleanup.core.needs import index_cluster
from manager.routing.dependencies import Cluster, Query
from manager.tunnel.broadcast import call_nodes, select_nodes
from protos.skep.v1.tunnel_pb2 import RequestHead
from skep.api.access.principal import encode_principal
from skep.api.http.bodies import JsonResponse, cancel_on_disconnect
from skep.api.http.image_prune import PRUNE_PARAMETERS, parse_prune_options
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate, get_principal
from skep.api.types.distribution.image_cleanup import ClusterImageList, NodePruneReport, StoredImage

router = APIRouter()

_LIST_TIMEOUT_S: Final = 10.0
_PRUNE_TIMEOUT_S: Final = 120.0
_NODE_PARAMETER: Final = {"node": (str, "Only the node with this name or id; may be repeated.")}
_LIST_PARAMETERS: Final = {
    **_NODE_PARAMETER,
    "filters": (str, "JSON, with the keys `reference`, `source`, `service`, `needed` and `user`."),
}


@router.get("/cluster/images", openapi_extra=describe(ClusterImageList, query=_LIST_PARAMETERS))
async def get_cluster_images(request: Request, query: Query, cluster: Cluster) -> JsonResponse:
    """List the images of all nodes, and the nodes that have not answered."""
    matches, view = compile_filters(query.filters()), cluster.store.view()
    nodes = select_nodes(view, query.texts("node"), "images")
    listing = ImageListing(await asyncio.to_thread(index_cluster, view))
    calls = call_nodes(
        request.app.state.open_stream,
        nodes,
        _build_head(request, "/skep/images", b""),
        list[StoredImage],
        lambda node, images: listing.add(node.display_name, images),
        _LIST_TIMEOUT_S,
    )
    failures = await cancel_on_disconnect(request, calls)
    rows = await asyncio.to_thread(lambda: [*filter(matches, listing.list_rows())])
    return JsonResponse(ClusterImageList(Images=rows, Failures=failures))


@router.post(
    "/cluster/images/prune",
    openapi_extra=describe(list[NodePruneReport], query={**_NODE_PARAMETER, **PRUNE_PARAMETERS}),
)
async def post_cluster_images_prune(
    request: Request, query: Query, cluster: Cluster
) -> JsonResponse:
    """Remove the unneeded automatic images of all nodes. A node that has failed has an `Error`."""
    unused_for_ns, is_dry_run = parse_prune_options(query)
    node_query = f"dry-run={is_dry_run:d}&unused-for={unused_for_ns}ns".encode()
    reports: list[NodePruneReport] = []
    calls = call_nodes(
        request.app.state.open_stream,
        select_nodes(cluster.store.view(), query.texts("node"), "images"),
        _build_head(request, "/skep/images/prune", node_query),
        NodePruneReport,
        lambda node, report: reports.append(replace(report, Node=node.display_name)),
        _PRUNE_TIMEOUT_S,
    )
    failures = await cancel_on_disconnect(request, calls)
    reports += [NodePruneReport(Node=failure.Node, Error=failure.Error) for failure in failures]
    failed_count = sum(bool(report.Error) for report in reports)
    annotate(
        request.scope,
        error=f"{failed_count} of {len(reports)} nodes have failed" if failed_count else "",
        dry_run=is_dry_run,
        images=sum(len(report.Images) for report in reports),
    )
    return JsonResponse(sorted(reports, key=lambda report: report.Node))


def _build_head(request: Request, path: str, query: bytes) -> RequestHead:
    principal = encode_principal(get_principal(request.scope))
    return RequestHead(method=request.method, path=path, query=query, principal=principal)
