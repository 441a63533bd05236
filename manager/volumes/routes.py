"""Routes for cluster volumes. The daemon merges the results with its local volumes."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from fastapi import APIRouter, Request

from manager.routing.dependencies import Cluster, Manager, Query
from manager.routing.env import ClusterEnv, ManagerEnv
from manager.routing.object_version import parse_object_version
from manager.state.queries.compatibility import get_level
from manager.volumes import operations, plugin
from skep.api.access.rights import AdminRequired
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import NoSuchVolume, Unavailable
from skep.api.http.bodies import EmptyResponse, JsonResponse, build_json_decoder, read_body
from skep.api.labels.log import check_and_log_labels
from skep.api.labels.row import LabelScope
from skep.api.types.cluster_volumes import ClusterVolumeCreateRequest, ClusterVolumeUpdateRequest
from skep.api.types.objects import Annotations, Driver
from skep.api.types.volumes import VolumeListResponse

router = APIRouter()

_BARRIER_TIMEOUT_S: Final = 1.0
_decode_create = build_json_decoder(ClusterVolumeCreateRequest)
_decode_update = build_json_decoder(ClusterVolumeUpdateRequest)


@router.get("/volumes")
async def get_volumes(env: Cluster, manager: Manager) -> JsonResponse:
    """List cluster volumes."""
    volumes = env.store.view().volumes if await _has_visible_volumes(env, manager) else ()
    return JsonResponse(VolumeListResponse([operations.to_api(volume) for volume in volumes]))


@router.get("/volumes/{name:path}")
async def get_volume(name: str, env: Cluster, manager: Manager) -> JsonResponse:
    """Inspect a cluster volume."""
    if not await _has_visible_volumes(env, manager):
        raise NoSuchVolume(name)
    return JsonResponse(operations.to_api(operations.find_volume(env.store.view(), name)))


@router.post("/volumes/create")
async def post_volume(http: Request, env: Cluster) -> JsonResponse:
    """Create a cluster volume."""
    _require_administrator(env)
    request: ClusterVolumeCreateRequest = _decode_create(await read_body(http))
    check_and_log_labels(request.Labels, LabelScope.VOLUME, level=get_level(env.store.view()))
    volume = await operations.create_volume(
        env.store,
        plugin.find_controller,
        Annotations(Name=request.Name, Labels=request.Labels),
        Driver(Name=request.Driver, Options=request.DriverOpts),
        request.ClusterVolumeSpec,
    )
    return JsonResponse(volume, status=201)


@router.put("/volumes/{name:path}")
async def put_volume(name: str, http: Request, env: Cluster, query: Query) -> EmptyResponse:
    """Set the availability of a cluster volume."""
    version = parse_object_version("volume", query)
    request: ClusterVolumeUpdateRequest = _decode_update(await read_body(http))
    await operations.update_volume(env.store, name, version, request.Spec)
    return EmptyResponse(200)


@router.delete("/volumes/{name:path}")
async def delete_volume(name: str, env: Cluster, query: Query) -> EmptyResponse:
    """Remove a cluster volume."""
    _require_administrator(env)
    await operations.remove_volume(env.store, name, force=query.boolean("force"))
    return EmptyResponse(204)


async def _has_visible_volumes(env: ClusterEnv, manager: ManagerEnv) -> bool:
    if env.rights is not UNRESTRICTED:
        return False
    # Commands for local volumes also arrive here, and must work without a leader.
    with suppress(TimeoutError, Unavailable):
        async with asyncio.timeout(_BARRIER_TIMEOUT_S):
            await manager.leadership.read_barrier()
    return bool(env.store.view().volumes)


def _require_administrator(env: ClusterEnv) -> None:
    if env.rights is not UNRESTRICTED:
        raise AdminRequired(env.rights.user, "a change of a cluster volume")
