"""Routes that list snapshots, restore volumes and recover nodes. Not in Docker's API."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Annotated

from fastapi import APIRouter, Request

from manager.data.operations.audit import annotate_request
from manager.data.restores.core.plan import check_volume_name
from manager.data.restores.core.snapshots import SHORT_ID_LENGTH
from manager.data.restores.recover import recover_nodes
from manager.data.restores.restore import restore_volume
from manager.data.restores.snapshots import list_snapshots
from manager.routing.dependencies import Cluster, Query, body
from skep.api.http.bodies import JsonResponse, cancel_on_disconnect
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate
from skep.api.types.data.restores import (
    RecoveryPlan,
    RecoveryRequest,
    RestorePlan,
    SnapshotList,
    VolumeRestoreRequest,
)

router = APIRouter()


@router.get(
    "/cluster/volume-snapshots",
    openapi_extra=describe(
        SnapshotList,
        query={
            "volume": (str, "Only the snapshots of this volume."),
            "repository": (str, "A repository's secret; by default those that the volumes use."),
        },
    ),
)
async def get_snapshots(request: Request, env: Cluster, query: Query) -> JsonResponse:
    """List the backups of volumes."""
    if volume := query.text("volume"):
        check_volume_name(volume)
    listing = list_snapshots(env, request.app.state.open_stream, volume, query.text("repository"))
    return JsonResponse(await cancel_on_disconnect(request, listing))


@router.post(
    "/cluster/volume-restores",
    openapi_extra=describe(
        RestorePlan,
        request=VolumeRestoreRequest,
        query={"age": (int, "Nanoseconds before the cluster's time; replaces `At`.")},
    ),
)
async def post_restore(
    request: Request,
    env: Cluster,
    query: Query,
    restore: Annotated[VolumeRestoreRequest, body(VolumeRestoreRequest)],
) -> JsonResponse:
    """Start restoring a volume from a snapshot or from a kept copy."""
    annotate_request(request.scope, env, [restore.As or restore.Volume])
    annotate(request.scope, replace=restore.Replace, dry_run=restore.DryRun)
    plan = await restore_volume(env, request.app.state.open_stream, restore, query.integer("age"))
    annotate(request.scope, stack=plan.Stack, restored=[*_describe_volumes([plan])])
    return JsonResponse(plan)


@router.post("/cluster/recoveries", openapi_extra=describe(RecoveryPlan, request=RecoveryRequest))
async def post_recovery(
    request: Request, env: Cluster, recovery: Annotated[RecoveryRequest, body(RecoveryRequest)]
) -> JsonResponse:
    """Start restoring the volumes of a lost node on other nodes."""
    name = recovery.Node or recovery.Member or ""
    annotate(request.scope, name=name[:255], force=recovery.Force, dry_run=recovery.DryRun)
    state = request.app.state
    plan = await recover_nodes(env, state.open_stream, state.is_node_running, recovery)
    count = len(plan.Problems) + sum(bool(group.Problems) for group in plan.Groups)
    stacks = {group.Stack for group in plan.Groups}
    annotate(
        request.scope,
        # The record names every volume, also those that are given up, whose stacks are unknown.
        stack=stacks.pop() if len(stacks) == 1 and not recovery.Without else "",
        error=f"some data cannot be restored ({count} problems)" if count else "",
        nodes=plan.Nodes,
        restored=[*_describe_volumes(plan.Groups)],
        given_up=recovery.Without,
    )
    return JsonResponse(plan)


def _describe_volumes(plans: Sequence[RestorePlan]) -> Iterator[str]:
    for plan in plans:
        for volume in plan.Volumes:
            snapshot = volume.Snapshot
            source = (
                f"{snapshot.Volume}@{snapshot.ID[:SHORT_ID_LENGTH]}" if snapshot else volume.Copy
            )
            yield f"{volume.Name} on {volume.Node or plan.Node} from {source or 'its group'}"
