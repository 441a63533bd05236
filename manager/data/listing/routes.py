"""The routes behind `skep volume ls`, `prune` and `rm`. Nodes apply the scopes again."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Annotated, Final
from urllib.parse import urlencode

from fastapi import APIRouter, Request
from msgspec.structs import replace

from manager.access.core.view import ScopedView
from manager.data.listing.core.members import join_members
from manager.data.listing.core.prune import check_request, plan_prune
from manager.data.listing.core.removal import plan_removal, release_home
from manager.data.listing.core.rows import Answers, compile_filters, group_volumes, render_rows
from manager.data.listing.standby import add_standby_copies
from manager.orchestrator.claims.core.discards import record_discard
from manager.reporting.search import SummaryQuery
from manager.routing.dependencies import Cluster, Query, body
from manager.routing.env import ClusterEnv
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.tunnel.broadcast import call_node, call_nodes, select_nodes
from protos.skep.v1.tunnel_pb2 import RequestHead
from skep.api.access.principal import encode_principal
from skep.api.access.request import AuditedObject
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Conflict, SkepError
from skep.api.http.bodies import JsonResponse, cancel_on_disconnect
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate, annotate_objects, get_principal
from skep.api.types.data.volume_listing import (
    CopyOutcome,
    CopyPruneRequest,
    ListedVolume,
    MeasuredVolume,
    PrunedCopy,
    RemovedData,
    VolumeListing,
    VolumeRemoval,
    VolumeRemoveRequest,
)
from skep.api.types.distribution.image_cleanup import NodeFailure

router = APIRouter()

_LIST_TIMEOUT_S: Final = 10.0
_REMOVE_TIMEOUT_S: Final = 120.0
_LIST_PARAMETERS: Final = {
    "filters": (
        str,
        "JSON, with the keys `name`, `stack`, `service`, `node`, `home`, `copies` and `backup`.",
    ),
    "groups": (bool, "At the level 0.6.0, list the members of a replication group as one volume."),
    "limit": (int, "The size of a page, at most 500. Only the nodes of that page are asked."),
    "offset": (int, "The number of volumes before the page."),
}


@router.get("/cluster/volumes", openapi_extra=describe(VolumeListing, query=_LIST_PARAMETERS))
async def get_cluster_volumes(request: Request, query: Query, cluster: Cluster) -> JsonResponse:
    """List the named volumes of all nodes, with their copies and their last backups."""
    matches, view = compile_filters(query.filters()), cluster.store.view()
    page = SummaryQuery(offset=query.integer("offset"), limit=query.integer("limit", 1))
    is_paged, now_ns = "limit" in query, cluster.store.now_ns()
    joins_members = query.boolean("groups")

    def list_rows(answers: Answers) -> list[tuple[ListedVolume, set[str]]]:
        groups = group_volumes(view, answers)
        pairs = [*zip(render_rows(view, groups, now_ns), groups, strict=True)]
        rows = join_members(view, pairs) if joins_members else [(r, g.node_ids) for r, g in pairs]
        return [(row, node_ids) for row, node_ids in rows if matches(row)]

    nodes = select_nodes(view, (), "volumes")
    if is_paged:
        stored = page.select_page(await asyncio.to_thread(list_rows, {}))
        node_ids = {node_id for _, ids in stored for node_id in ids}
        nodes = [node for node in nodes if node.id in node_ids]
    answers, failures = await _ask_nodes(request, nodes)
    rows = [row for row, _ in await asyncio.to_thread(list_rows, answers)]
    items = [*page.select_page(rows)] if is_paged else rows[page.offset :]
    items = await add_standby_copies(request.app.state.open_stream, view, items, now_ns)
    return JsonResponse(VolumeListing(Items=items, Total=len(rows), Failures=failures))


@router.post("/cluster/volumes/prune", openapi_extra=describe(list[PrunedCopy]))
async def post_cluster_volumes_prune(
    request: Request, cluster: Cluster, prune: Annotated[CopyPruneRequest, body(CopyPruneRequest)]
) -> JsonResponse:
    """Delete the copies that moves and restores have kept. Each copy has its `Outcome`."""
    check_request(prune)
    answers, _ = await _ask_nodes(request, select_nodes(cluster.store.view(), (), "volumes"))
    # Read the state after the nodes, so that it has every operation behind their copies.
    view = _select_deletable(cluster, await cluster.store.read_current())
    copies = await asyncio.to_thread(
        plan_prune, view, _filter_answers(cluster, answers), prune, cluster.store.now_ns()
    )
    if not prune.DryRun:
        copies = await cancel_on_disconnect(request, _remove_copies(request, view, copies))
    failed_count = sum(copy.Outcome is CopyOutcome.FAILED for copy in copies)
    annotate(
        request.scope,
        error=f"{failed_count} of {len(copies)} copies were not removed" if failed_count else "",
        dry_run=prune.DryRun,
        force=prune.Force,
        copies=sum(copy.Outcome is CopyOutcome.REMOVED for copy in copies),
    )
    annotate_objects(request.scope, _list_removed(answers, copies))
    return JsonResponse(copies)


@router.post("/cluster/volumes/remove", openapi_extra=describe(VolumeRemoval))
async def post_cluster_volume_removal(
    request: Request,
    cluster: Cluster,
    remove: Annotated[VolumeRemoveRequest, body(VolumeRemoveRequest)],
) -> JsonResponse:
    """Delete a volume that no service mounts, with its copies, and release its home."""
    annotate(request.scope, name=remove.Volume, dry_run=remove.DryRun)
    answers, _ = await _ask_nodes(request, select_nodes(cluster.store.view(), (), "volumes"))
    if (rights := cluster.rights) is not UNRESTRICTED:
        answers = {
            node_id: [v for v in volumes if rights.allows("delete", "volume", v.Volume.Owner)]
            for node_id, volumes in answers.items()
        }
    view = _select_deletable(cluster, await cluster.store.read_current())
    removal, home = await asyncio.to_thread(plan_removal, view, answers, remove)
    annotate(request.scope, stack=removal.Stack, nodes=sorted({item.Node for item in removal.Data}))

    def release(tx: Transaction) -> None:
        if home is not None or not remove.Node:
            record_discard(tx, removal.Volume, removal.Stack)
        if home is not None:
            release_home(tx, removal.Volume, home)

    await cluster.store.dry_run(release)  # checks the user's rights before any data is deleted
    if not remove.DryRun:
        # The home goes last: if a node refuses, a later deploy still finds the data.
        for item in removal.Data:
            await _remove_data(request, view, item)
        await cluster.store.update(release)
    return JsonResponse(removal)


async def _remove_data(request: Request, view: View, item: RemovedData) -> None:
    head = _build_head(
        request, "POST", "/skep/volumes/remove", name=item.Name, created=item.CreatedAt
    )
    node, open_stream = view.nodes.require(item.NodeID), request.app.state.open_stream
    try:
        await call_node(open_stream, node, head, list[str], _REMOVE_TIMEOUT_S)
    except SkepError as error:
        raise Conflict(f"cannot delete {item.Name} on {item.Node}: {error.message}") from error


def _list_removed(answers: Answers, copies: Sequence[PrunedCopy]) -> list[AuditedObject]:
    owners = {
        (node_id, measured.Volume.Name): measured.Volume.Owner
        for node_id, volumes in answers.items()
        for measured in volumes
    }
    return [
        AuditedObject(
            copy.Name, owners.get((copy.NodeID, copy.Name), ""), {"copies": 1, "node": copy.Node}
        )
        for copy in (pruned.Copy for pruned in copies if pruned.Outcome is CopyOutcome.REMOVED)
    ]


def _select_deletable(cluster: ClusterEnv, view: View) -> View:
    """Return the part of the state whose volumes the user may delete; a write's view is whole."""
    if cluster.rights is UNRESTRICTED:
        return view
    return ScopedView(view.state, cluster.rights.get_stacks("delete", "volume"))


def _filter_answers(cluster: ClusterEnv, answers: Answers) -> Answers:
    """Drop the kept copies that the user may only list."""
    if (rights := cluster.rights) is UNRESTRICTED:
        return answers
    may_delete = partial(rights.allows, "delete", "volume")
    return {
        node_id: [v for v in volumes if not v.Volume.CopyOf or may_delete(v.Volume.Owner)]
        for node_id, volumes in answers.items()
    }


async def _ask_nodes(request: Request, nodes: Sequence[Node]) -> tuple[Answers, list[NodeFailure]]:
    answers: dict[str, list[MeasuredVolume]] = {}
    calls = call_nodes(
        request.app.state.open_stream,
        nodes,
        _build_head(request, "GET", "/skep/volumes"),
        list[MeasuredVolume],
        lambda node, volumes: answers.update({node.id: volumes}),
        _LIST_TIMEOUT_S,
    )
    return answers, await cancel_on_disconnect(request, calls)


async def _remove_copies(
    request: Request, view: View, copies: Sequence[PrunedCopy]
) -> list[PrunedCopy]:
    """Remove the removable copies, one at a time on each node."""
    results = {copy.ID: copy for copy in copies}
    by_node: dict[str, list[PrunedCopy]] = {}
    for copy in copies:
        if copy.Outcome is CopyOutcome.REMOVABLE:
            by_node.setdefault(copy.Copy.NodeID, []).append(copy)

    async def remove(node_id: str, removable: Iterable[PrunedCopy]) -> None:
        for copy in removable:
            head = _build_head(request, "POST", "/skep/volumes/prune", name=copy.Copy.Name)
            try:
                node, open_stream = view.nodes.require(node_id), request.app.state.open_stream
                await call_node(open_stream, node, head, list[str], _REMOVE_TIMEOUT_S)
            except SkepError as error:
                reason = f"node {copy.Copy.Node}: {error.message}"
                results[copy.ID] = replace(copy, Outcome=CopyOutcome.FAILED, Reason=reason)
            else:
                results[copy.ID] = replace(copy, Outcome=CopyOutcome.REMOVED)

    async with asyncio.TaskGroup() as group:
        for node_id, removable in by_node.items():
            group.create_task(remove(node_id, removable))
    return [*results.values()]


def _build_head(request: Request, method: str, path: str, **query: str) -> RequestHead:
    principal = encode_principal(get_principal(request.scope))
    return RequestHead(
        method=method, path=path, query=urlencode(query).encode(), principal=principal
    )
