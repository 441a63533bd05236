"""Routes of `docker volume`."""

from __future__ import annotations

from typing import Annotated

import msgspec
from msgspec.structs import replace
from starlette.requests import Request
from starlette.responses import Response

from engine.ports.cluster import ClusterVolumes
from engine.routes.envs import Volumes, get_compatibility_level
from engine.routes.guards import get_volume_guard
from engine.volumes.create import create
from engine.volumes.inspect import discover, inspect, list_volumes, to_api
from engine.volumes.remove import prune, remove
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import NotFound
from skep.api.filters import to_prune_filters
from skep.api.http.bodies import EmptyResponse, JsonResponse, body, read_body
from skep.api.http.query import Form, Query
from skep.api.http.routing import Router
from skep.api.labels.log import check_and_log_labels
from skep.api.labels.row import LabelScope
from skep.api.swarm_errors import NotManager
from skep.api.types.volumes import VolumeCreateRequest
from skep.api.versions import get_api_version

router = Router()

_PRUNE_ANONYMOUS_ONLY_SINCE = (1, 42)


async def _find_cluster_volumes(request: Request) -> ClusterVolumes | None:
    """Return the swarm's volumes if this node is a manager."""
    find = getattr(request.app.state, "find_cluster_volumes", None)
    return None if find is None else await find(request)


async def _require_cluster_volumes(request: Request) -> ClusterVolumes:
    if (cluster := await _find_cluster_volumes(request)) is None:
        raise NotManager
    return cluster


@router.get("/volumes")
async def get_volumes(request: Request, env: Volumes, query: Query) -> JsonResponse:
    """List volumes."""
    response = await list_volumes(env, query.filters())
    if (guard := get_volume_guard(request)) is not UNRESTRICTED:
        response = replace(response, Volumes=guard.select(response.Volumes, "list"), Warnings=None)
    elif cluster := await _find_cluster_volumes(request):
        response = await cluster.extend_list(response, query.filters())
    return JsonResponse(response)


@router.post("/volumes/create")
async def create_volume(
    http: Request,
    env: Volumes,
    request: Annotated[VolumeCreateRequest, body(VolumeCreateRequest, optional=True)],
) -> Response:
    """Create a volume, or return the existing volume with that name."""
    if request.ClusterVolumeSpec is not None:
        cluster = await _require_cluster_volumes(http)
        return await cluster.forward("create", msgspec.json.encode(request))
    check_and_log_labels(
        request.Labels or {}, LabelScope.VOLUME, level=get_compatibility_level(http)
    )
    guard = get_volume_guard(http)
    record = await create(
        env,
        request.Name,
        driver=request.Driver,
        options=request.DriverOpts,
        labels=request.Labels,
        owner=guard.choose_owner(request) if guard is not UNRESTRICTED else "",
    )
    # Pass the response through the guard: an existing volume may belong to another scope.
    volume = to_api(env, record)
    return JsonResponse(
        guard.require_visible(volume, "create") if guard is not UNRESTRICTED else volume, status=201
    )


@router.post("/volumes/prune")
async def prune_volumes(request: Request, env: Volumes, query: Form) -> JsonResponse:
    """Remove unused volumes; since API 1.42, only anonymous volumes by default."""
    all_by_default = get_api_version(request) < _PRUNE_ANONYMOUS_ONLY_SINCE
    filters = to_prune_filters(query.filters(), get_compatibility_level(request))
    return JsonResponse(await prune(env, filters, all_by_default=all_by_default))


@router.get("/volumes/{name:path}")
async def get_volume(request: Request, name: str, env: Volumes) -> JsonResponse:
    """Inspect a volume."""
    try:
        volume, guard = await inspect(env, name), get_volume_guard(request)
    except NotFound:
        if (cluster := await _find_cluster_volumes(request)) and (
            found := await cluster.find(name)
        ):
            return JsonResponse(found)
        raise
    return JsonResponse(
        guard.require_visible(volume, "inspect") if guard is not UNRESTRICTED else volume
    )


@router.put("/volumes/{name:path}")
async def update_volume(request: Request, name: str) -> Response:
    """Set the availability of a cluster volume."""
    cluster = await _require_cluster_volumes(request)
    return await cluster.forward(name, await read_body(request))


@router.delete("/volumes/{name:path}")
async def remove_volume(request: Request, name: str, env: Volumes, query: Query) -> Response:
    """Remove a volume."""
    cluster = None if await discover(env, name) else await _find_cluster_volumes(request)
    if cluster and await cluster.find(name):
        return await cluster.forward(name)
    await remove(env, name, force=query.boolean("force"))
    return EmptyResponse()
