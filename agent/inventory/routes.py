"""The node's part of `skep volume ls`, `prune` and `rm`. Managers call it by tunnel."""

from __future__ import annotations

from starlette.requests import Request

from agent.data.inventory import list_named_volumes
from agent.data.sizes import VolumeMeter
from engine.routes.envs import Volumes
from engine.volumes.record import VolumeRecord
from engine.volumes.remove import remove
from skep.api.errors import Conflict, InvalidArgument
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate
from skep.api.http.query import Query
from skep.api.http.routing import Router
from skep.api.types.data.volume_listing import MeasuredVolume

router = Router()


@router.get("/skep/volumes", openapi_extra=describe(list[MeasuredVolume]))
async def get_node_volumes(request: Request, env: Volumes) -> JsonResponse:
    """List this node's named volumes, with the sizes that are known within two seconds."""
    meter: VolumeMeter = request.app.state.volume_meter
    return JsonResponse(await meter.add_sizes(list_named_volumes(env.store)))


@router.post(
    "/skep/volumes/prune",
    openapi_extra=describe(list[str], query={"name": (str, "The name of the kept copy.")}),
)
async def post_node_volumes_prune(request: Request, env: Volumes, query: Query) -> JsonResponse:
    """Delete a copy that a move or a restore has kept, and return its name."""
    if not (name := query.text("name")):
        raise InvalidArgument("the parameter name is missing")
    volume = env.store.find(name)
    annotate(request.scope, name=name, stack=volume.stack if volume else "")
    await remove(env, name, check=_require_kept_copy)
    return JsonResponse([name])


@router.post(
    "/skep/volumes/remove",
    openapi_extra=describe(
        list[str],
        query={"name": (str, "The volume."), "created": (str, "Its `CreatedAt`, as listed.")},
    ),
)
async def post_node_volume_removal(request: Request, env: Volumes, query: Query) -> JsonResponse:
    """Delete a listed volume, unless another has taken its name, and return its name."""
    if not (name := query.text("name")):
        raise InvalidArgument("the parameter name is missing")
    volume = env.store.find(name)
    annotate(request.scope, name=name, stack=volume.stack if volume else "")

    def check(record: VolumeRecord) -> None:
        if record.created != query.text("created"):
            raise Conflict(f"volume {name} was replaced since it was listed")

    await remove(env, name, check=check)
    return JsonResponse([name])


def _require_kept_copy(record: VolumeRecord) -> None:
    if not record.copy_of:
        raise Conflict(
            f"volume {record.name} is not a kept copy: only `docker volume rm` deletes it"
        )
