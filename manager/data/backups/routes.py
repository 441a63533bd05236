"""The routes that start backups and checks. Not in Docker's API."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter

from manager.data.backups.start import back_up_volumes, check_repositories, reset_repository
from manager.routing.dependencies import Cluster, body
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.types.backups import BackupRequest, CheckRequest, ResetRequest, ResetResponse
from skep.api.types.volume_operations import VolumeOperationStatus

router = APIRouter()


@router.post("/cluster/volume-backups", openapi_extra=describe(list[VolumeOperationStatus]))
async def post_backups(
    env: Cluster, request: Annotated[BackupRequest, body(BackupRequest)]
) -> JsonResponse:
    """Start backing up volumes, as their labels say. Returns one operation per volume."""
    return JsonResponse(await back_up_volumes(env, request))


@router.post("/cluster/repositories/check", openapi_extra=describe(list[VolumeOperationStatus]))
async def post_check(
    env: Cluster, request: Annotated[CheckRequest, body(CheckRequest)]
) -> JsonResponse:
    """Start checking one backup repository, or all of them."""
    return JsonResponse(await check_repositories(env, request))


@router.post("/cluster/repositories/reset", openapi_extra=describe(ResetResponse))
async def post_reset(
    env: Cluster, request: Annotated[ResetRequest, body(ResetRequest)]
) -> JsonResponse:
    """Forget a backup repository's id, so that the next backup may create it again."""
    return JsonResponse(await reset_repository(env, request))
