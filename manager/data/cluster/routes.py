"""Routes that back the cluster up, and replace the nodes of a restored one. Not in Docker's API."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter

from manager.data.cluster.core.former_nodes import find_successors, pass_on_labels
from manager.data.cluster.core.start import start_requested_backup
from manager.data.operations.queries import render_operation
from manager.nodes.operations import delete_node
from manager.routing.dependencies import Cluster, body
from manager.state.core.transaction import Transaction
from manager.state.queries.volume_operations import are_backups_paused
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.ids import new_object_id
from skep.api.types.data.cluster_backups import (
    ClusterBackupRequest,
    ReplacedNode,
    ReplacementResponse,
)
from skep.api.types.data.volume_operations import VolumeOperationStatus

router = APIRouter()


@router.post("/cluster/backups", openapi_extra=describe(VolumeOperationStatus))
async def post_backup(
    env: Cluster, request: Annotated[ClusterBackupRequest, body(ClusterBackupRequest)]
) -> JsonResponse:
    """Start a backup of the cluster's state and local images to a restic repository."""

    def change(tx: Transaction) -> VolumeOperationStatus:
        return render_operation(tx, start_requested_backup(tx, request.Repository, new_object_id()))

    return JsonResponse(await env.store.update(change))


@router.post("/cluster/former-nodes/replace", openapi_extra=describe(ReplacementResponse))
async def post_replace(env: Cluster) -> JsonResponse:
    """Give new nodes the labels of the former nodes with their hostnames, and remove those.

    A node chooses its own hostname, so this needs an administrator, and is no part of a join.
    """
    return JsonResponse(await env.store.update(replace_former_nodes))


def replace_former_nodes(tx: Transaction) -> ReplacementResponse:
    """Replace each former node that has a successor."""
    replaced = []
    for former, node in find_successors(tx):
        labels = pass_on_labels(tx, former, node.id)
        if former.id in tx.nodes:
            delete_node(tx, former.id)
        replaced.append(ReplacedNode(Hostname=former.hostname, Labels=labels))
    return ReplacementResponse(Nodes=replaced, AreBackupsPaused=are_backups_paused(tx))
