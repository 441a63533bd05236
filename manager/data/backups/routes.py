"""The routes that start backups and checks. Not in Docker's API."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Request

from manager.data.backups.start import back_up_volumes, check_repositories, reset_repository
from manager.data.operations.audit import annotate_operations, annotate_request
from manager.routing.dependencies import Cluster, body
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate
from skep.api.types.data.backups import BackupRequest, CheckRequest, ResetRequest, ResetResponse
from skep.api.types.data.volume_operations import VolumeOperationStatus

router = APIRouter()


@router.post("/cluster/volume-backups", openapi_extra=describe(list[VolumeOperationStatus]))
async def post_backups(
    request: Request, env: Cluster, backup: Annotated[BackupRequest, body(BackupRequest)]
) -> JsonResponse:
    """Start backing up volumes, as their labels say. Returns one operation per set."""
    annotate_request(request.scope, env, backup.Volumes)
    operations = await back_up_volumes(env, backup)
    annotate_operations(request.scope, env, operations)
    return JsonResponse(operations)


@router.post("/cluster/repositories/check", openapi_extra=describe(list[VolumeOperationStatus]))
async def post_check(
    request: Request, env: Cluster, check: Annotated[CheckRequest, body(CheckRequest)]
) -> JsonResponse:
    """Start checking one backup repository, or all of them."""
    _annotate_repository(request, env, check.Repository)
    operations = await check_repositories(env, check)
    # A prune and a check of one repository share a record.
    annotate_operations(request.scope, env, [*{o.Repository: o for o in operations}.values()])
    return JsonResponse(operations)


@router.post("/cluster/repositories/reset", openapi_extra=describe(ResetResponse))
async def post_reset(
    request: Request, env: Cluster, reset: Annotated[ResetRequest, body(ResetRequest)]
) -> JsonResponse:
    """Forget a backup repository's id, so that the next backup may create it again."""
    _annotate_repository(request, env, reset.Repository)
    return JsonResponse(await reset_repository(env, reset))


def _annotate_repository(request: Request, env: Cluster, secret: str) -> None:
    records = env.store.view().backup_repositories
    stack = next((record.owner for record in records if record.secret == secret), "")
    annotate(request.scope, name=secret[:255], stack=stack)
