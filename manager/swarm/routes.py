"""Routes under /swarm and /cluster, and the manager's part of /info.

The agent serves init and join. /cluster is for `skep cluster`: status, compatibility and backup.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from datetime import UTC, datetime
from typing import Annotated

from fastapi import APIRouter, Depends, Request
from starlette.responses import Response

from manager.ca.issue import CaEnv
from manager.routing.dependencies import Cluster, LocalApi, Manager, Query, body, get_cluster_env
from manager.routing.env import ManagerEnv
from manager.routing.object_version import parse_object_version
from manager.state.backup_codec import BackupHeader
from manager.state.queries.compatibility import get_level
from manager.swarm.inspect import describe_swarm, inspect_swarm, reveal_unlock_key
from manager.swarm.leave import leave
from manager.swarm.status import get_cluster_status
from manager.swarm.update import RotationFlags, set_level, update_swarm
from skep.api.compatibility import Compatibility, limit_level_for_client
from skep.api.http.bodies import BufferedResponse, EmptyResponse, JsonResponse, StreamResponse
from skep.api.http.openapi import describe
from skep.api.swarm_errors import SwarmNotLocked
from skep.api.types.monitoring.cluster_status import ClusterStatus
from skep.api.types.swarm import DEMOTED_HEADER, SwarmSpec
from skep.process.tasks import run_to_completion

Env = Annotated[CaEnv, Depends(get_cluster_env)]

router = APIRouter()

KEY_HEADER = "Skep-Backup-Key"


@router.get("/swarm")
async def get_swarm(env: Env) -> JsonResponse:
    """Show the swarm with its join tokens."""
    return JsonResponse(await inspect_swarm(env))


@router.post("/swarm/update")
async def post_swarm(
    env: Env, query: Query, spec: Annotated[SwarmSpec, body(SwarmSpec)]
) -> EmptyResponse:
    """Update the swarm's spec, and rotate join tokens or the unlock key."""
    rotations = RotationFlags(
        worker_token=query.strict_boolean("rotateWorkerToken"),
        manager_token=query.strict_boolean("rotateManagerToken"),
        unlock_key=query.strict_boolean("rotateManagerUnlockKey"),
    )
    await update_swarm(env, parse_object_version("swarm", query), spec, rotations)
    return EmptyResponse(200)


@router.get("/swarm/unlockkey")
async def get_unlock_key(env: Env) -> Response:
    """Show the swarm's unlock key."""
    key, lock_managers = reveal_unlock_key(env)
    response = JsonResponse(key)
    if lock_managers is None:
        return response

    async def send_and_lock() -> AsyncIterator[bytes]:
        # Send the key before locking any manager with it; end the response once they are locked.
        yield bytes(response.body)
        await run_to_completion(lock_managers())

    return StreamResponse(send_and_lock())


@router.post("/swarm/leave")
async def post_leave(env: Env, call_api: LocalApi, query: Query) -> BufferedResponse:
    """Prepare this manager to leave the swarm; respond with 503 unless `force` is set."""
    is_demoted = await leave(env, call_api, force=query.boolean("force"))
    return BufferedResponse(200, [DEMOTED_HEADER] if is_demoted else [], b"")


@router.get("/info")
async def get_info(env: Env, manager: Manager) -> JsonResponse:
    """Return the manager's part of the swarm section of `docker info`."""
    has_leader = manager.leadership.leader_address is not None
    return JsonResponse(await describe_swarm(env, has_leader=has_leader))


@router.post("/swarm/unlock")
async def post_unlock() -> EmptyResponse:
    """Reject the request: a locked manager serves the routes in startup/autolock.py instead."""
    raise SwarmNotLocked


@router.get("/cluster/status", openapi_extra=describe(ClusterStatus))
async def get_status(env: Manager) -> JsonResponse:
    """Return the Raft status of every manager, including unreachable managers."""
    return JsonResponse(await get_cluster_status(env))


@router.get("/cluster/compatibility", openapi_extra=describe(Compatibility))
async def get_compatibility(env: Cluster, request: Request) -> JsonResponse:
    """Show the cluster's compatibility level."""
    level = get_level(env.store.view())
    user_agent = request.headers.get("user-agent", "")
    return JsonResponse(Compatibility(limit_level_for_client(level, user_agent)))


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
