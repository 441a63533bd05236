"""Routes under /cluster for `skep cluster`: status, backup and events. Not in Docker's API."""

from __future__ import annotations

from fastapi import APIRouter, Request

from api.http.bodies import JsonResponse, StreamResponse
from api.http.openapi import describe
from manager.cluster.backup import back_up
from manager.cluster.events import stream_events
from manager.cluster.status import ClusterStatus, get_cluster_status
from manager.core.object_events import ObjectEvent
from manager.routes.envs import Manager

router = APIRouter()

KEY_HEADER = "Skep-Backup-Key"


@router.get("/cluster/status", openapi_extra=describe(ClusterStatus))
async def get_status(env: Manager) -> JsonResponse:
    """Return the Raft status of every manager, including unreachable managers."""
    return JsonResponse(await get_cluster_status(env))


@router.get("/cluster/backup", openapi_extra=describe(bytes))
async def get_backup(env: Manager, request: Request) -> StreamResponse:
    """Stream an encrypted backup. The key is returned in `Skep-Backup-Key`, and is not stored.

    If the request has a key in that header, the file is encrypted with it.
    """
    key, chunks = await back_up(env, request.headers.get(KEY_HEADER, ""))
    return StreamResponse(chunks, media_type="application/octet-stream", headers={KEY_HEADER: key})


@router.get(
    "/cluster/events", openapi_extra=describe(ObjectEvent, media_type="application/x-ndjson")
)
async def get_events(env: Manager) -> StreamResponse:
    """Stream changes of nodes, services, networks, secrets and configs as JSON lines."""
    return StreamResponse(stream_events(env), media_type="application/x-ndjson")
