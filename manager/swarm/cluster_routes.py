"""Routes under /cluster for `skep cluster`: status, compatibility and backup."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from datetime import UTC, datetime
from typing import Annotated

from fastapi import APIRouter, Request

from manager.routing.dependencies import Cluster, Manager, body
from manager.routing.env import ManagerEnv
from manager.state.backup_codec import BackupHeader
from manager.state.queries.compatibility import get_level
from manager.swarm.status import ClusterStatus, get_cluster_status
from manager.swarm.update import set_level
from skep.api.compatibility import Compatibility
from skep.api.http.bodies import JsonResponse, StreamResponse
from skep.api.http.openapi import describe

router = APIRouter()

KEY_HEADER = "Skep-Backup-Key"


@router.get("/cluster/status", openapi_extra=describe(ClusterStatus))
async def get_status(env: Manager) -> JsonResponse:
    """Return the Raft status of every manager, including unreachable managers."""
    return JsonResponse(await get_cluster_status(env))


@router.get("/cluster/compatibility", openapi_extra=describe(Compatibility))
async def get_compatibility(env: Cluster) -> JsonResponse:
    """Show the cluster's compatibility level."""
    return JsonResponse(Compatibility(get_level(env.store.view())))


@router.post("/cluster/compatibility", openapi_extra=describe(Compatibility))
async def post_compatibility(
    env: Cluster, wanted: Annotated[Compatibility, body(Compatibility)]
) -> JsonResponse:
    """Set the cluster's compatibility level."""
    await set_level(env, wanted.Level)
    return JsonResponse(wanted)


@router.get("/cluster/backup", openapi_extra=describe(bytes))
async def get_backup(env: Manager, request: Request) -> StreamResponse:
    """Stream an encrypted backup. The key is returned in `Skep-Backup-Key`, and is not stored.

    If the request has a key in that header, the file is encrypted with it.
    """
    key, chunks = await back_up(env, request.headers.get(KEY_HEADER, ""))
    return StreamResponse(chunks, media_type="application/octet-stream", headers={KEY_HEADER: key})


async def back_up(env: ManagerEnv, existing_key: str = "") -> tuple[str, AsyncIterator[bytes]]:
    """Return the key and the content of a new backup. Does not block other requests.

    The backup contains everything committed before the call, including secrets and the CA key,
    encrypted with `existing_key` or a new key. The key is not stored.
    Errors:  NoLeader, BadBackupKey.
    """
    await env.leadership.read_barrier()
    view = env.store.view()
    chunks = filter(None, env.store.snapshot())
    header = BackupHeader(
        ClusterID=next((cluster.id for cluster in view.clusters), ""),
        Index=view.version,
        CreatedAt=datetime.now(UTC).isoformat(timespec="seconds"),
    )
    key, sealed = env.backups.seal(header, chunks, existing_key)
    return key, _iterate_in_thread(sealed)


async def _iterate_in_thread(chunks: Iterator[bytes]) -> AsyncIterator[bytes]:
    while (chunk := await asyncio.to_thread(next, chunks, None)) is not None:
        yield chunk
