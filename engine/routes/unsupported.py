"""Routes that this engine does not support: they return 501 with an explanation.

Requests for a specific plugin return 404.
"""

from __future__ import annotations

from starlette.responses import Response

from api.errors import NotFound, Unsupported
from api.http.bodies import JsonResponse
from api.http.routing import Router

router = Router()

_NO_PLUGINS_MESSAGE = (
    "this engine has no plugins: its volume, network and log drivers are built in, "
    "and `docker info` lists them"
)
_NO_ATTESTATIONS_MESSAGE = "this engine does not show attestations of images"


@router.get("/plugins")
async def list_plugins() -> Response:
    """Return an empty list of plugins; clients request it when they start."""
    return JsonResponse([])


@router.get("/plugins/{name:path}/json")
@router.delete("/plugins/{name:path}")
@router.post("/plugins/{name:path}/enable")
@router.post("/plugins/{name:path}/disable")
@router.post("/plugins/{name:path}/upgrade")
@router.post("/plugins/{name:path}/push")
@router.post("/plugins/{name:path}/set")
async def reject_plugin_request(name: str) -> Response:
    """Respond with 404, since there are no plugins. `docker inspect` tries plugins last."""
    raise NotFound(f'plugin "{name}" not found')


@router.get("/plugins/privileges")
@router.post("/plugins/pull")
@router.post("/plugins/create")
async def reject_plugin_installation() -> Response:
    """Respond with 501."""
    raise Unsupported(_NO_PLUGINS_MESSAGE)


@router.get("/images/{name:path}/attestations")
async def reject_attestations(name: str) -> Response:
    """Respond with 501."""
    del name
    raise Unsupported(_NO_ATTESTATIONS_MESSAGE)
