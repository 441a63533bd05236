"""The route that restores a cluster from a restic repository."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Annotated, Final

import msgspec
from starlette.requests import Request

from agent.data.cluster.restore import restore_cluster
from agent.swarm.restore import check_restore, restore_file
from agent.swarm.routes import Swarm
from engine.routes.envs import Containers, Images
from skep.api.errors import Conflict, SkepError, Unavailable
from skep.api.http.bodies import StreamResponse, body
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate, get_access_request
from skep.api.http.routing import Router
from skep.api.types.data.cluster_backups import RepositoryRestoreRequest, RestoreEvent
from skep.api.types.swarm import SwarmInitRequest
from skep.process.tasks import cancel

router = Router()

_HEARTBEAT_S: Final = 2.0


@router.post("/cluster/restore-repository", openapi_extra=describe(RestoreEvent))
async def restore_from_repository(
    env: Swarm,
    images: Images,
    containers: Containers,
    request: Request,
    restore: Annotated[RepositoryRestoreRequest, body(RepositoryRestoreRequest)],
) -> StreamResponse:
    """Create a swarm from a backup in a repository, with its images; stream the progress."""
    addresses = SwarmInitRequest(
        AdvertiseAddr=restore.AdvertiseAddr,
        ListenAddr=restore.ListenAddr,
        DataPathAddr=restore.DataPathAddr,
    )
    await check_restore(env, addresses)
    if env.membership.restore_lock.locked():
        raise Conflict("this node is already restoring a cluster")
    events: asyncio.Queue[RestoreEvent] = asyncio.Queue()  # a few events for each image

    async def create_swarm(path: str, key: str) -> str:
        # The restored cluster's policy admits only root at first, and may not know this user.
        if (access := get_access_request(request.scope)) is not None:
            access.is_revocable = False
        return await restore_file(env, addresses, path, key, is_from_repository=True)

    async def run() -> None:
        try:
            async with env.membership.restore_lock:
                result = await restore_cluster(images, restore, create_swarm, events.put_nowait)
            with suppress(Unavailable):  # the user's next request needs the policy's grants
                await containers.scopes.wait_until_current()
            events.put_nowait(RestoreEvent(Result=result))
        except (SkepError, OSError) as error:
            message = error.message if isinstance(error, SkepError) else str(error)
            annotate(request.scope, error=message)
            events.put_nowait(RestoreEvent(Error=message))

    async def stream() -> AsyncIterator[bytes]:
        task = asyncio.create_task(run(), name="cluster.restore")
        try:
            while not (task.done() and events.empty()):
                yield msgspec.json.encode(await _get_event(events)) + b"\n"
            task.result()
        finally:
            await cancel(task)

    return StreamResponse(stream())


async def _get_event(events: asyncio.Queue[RestoreEvent]) -> RestoreEvent:
    """Return the next event, or an empty one that keeps the client from timing out."""
    try:
        return await asyncio.wait_for(events.get(), _HEARTBEAT_S)
    except TimeoutError:
        return RestoreEvent()
