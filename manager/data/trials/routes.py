"""The route that starts a trial restore. Not in Docker's API."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Request

from manager.data.backups.core.members import locate_backup_source
from manager.data.operations.audit import annotate_operations, annotate_request
from manager.data.operations.queries import render_operation
from manager.data.trials.core.start import start_trial
from manager.routing.dependencies import Cluster, body
from manager.routing.env import ClusterEnv
from manager.state.core.transaction import Transaction
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.ids import new_object_id
from skep.api.types.data.backups import TrialRequest
from skep.api.types.data.volume_operations import VolumeOperationStatus

router = APIRouter()


@router.post("/cluster/volume-trials", openapi_extra=describe(VolumeOperationStatus))
async def post_trial(
    request: Request, env: Cluster, trial: Annotated[TrialRequest, body(TrialRequest)]
) -> JsonResponse:
    """Start a trial restore of a volume's last backup, or return the one that runs."""
    annotate_request(request.scope, env, [trial.Volume])
    operation = await try_backup(env, trial.Volume)
    annotate_operations(request.scope, env, [operation])
    return JsonResponse(operation)


async def try_backup(env: ClusterEnv, volume: str) -> VolumeOperationStatus:
    """Start the trial of a volume. Errors: NotFound, Conflict, PermissionDenied."""

    def change(tx: Transaction) -> VolumeOperationStatus:
        location = locate_backup_source(tx, volume, env.rights)
        if env.rights is not UNRESTRICTED:
            env.rights.require("update", "claim", location.owner, volume)
        return render_operation(tx, start_trial(tx, location, new_object_id()))

    return await env.store.update(change)
