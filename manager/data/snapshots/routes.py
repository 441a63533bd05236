"""The routes behind `skep volume hand-over` and `skep volume forget`. Not in Docker's API."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Request

from manager.data.snapshots.operations import forget_snapshots, hand_over_snapshots
from manager.routing.dependencies import Cluster, Query, body
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate
from skep.api.types.data.restores import SelectedSnapshots, SnapshotSelection

Selection = Annotated[SnapshotSelection, body(SnapshotSelection)]

router = APIRouter()


@router.post(
    "/cluster/volume-snapshots/hand-over",
    openapi_extra=describe(
        SelectedSnapshots,
        query={"to": (str, "The scope that gets them.")},
    ),
)
async def post_snapshot_handover(
    request: Request, env: Cluster, query: Query, selection: Selection
) -> JsonResponse:
    """Give the snapshots of a stack or a volume to another scope."""
    scope = query.text("to")
    _annotate_selection(request, selection)
    result = await hand_over_snapshots(env, request.app.state.open_stream, selection, scope)
    annotate(request.scope, scope_name=scope, snapshots=len(result.Snapshots))
    return JsonResponse(result)


@router.post(
    "/cluster/volume-snapshots/forget",
    openapi_extra=describe(SelectedSnapshots),
)
async def post_snapshot_deletion(
    request: Request, env: Cluster, selection: Selection
) -> JsonResponse:
    """Start deleting the snapshots of volumes that no service mounts."""
    _annotate_selection(request, selection)
    result = await forget_snapshots(env, request.app.state.open_stream, selection)
    annotate(request.scope, snapshots=len(result.Snapshots))
    return JsonResponse(result)


def _annotate_selection(request: Request, selection: SnapshotSelection) -> None:
    # The record has no stack, since that stack's present scope could read it.
    annotate(request.scope, name=selection.Volume or selection.Stack, dry_run=selection.DryRun)
