"""Routes that this engine does not support: they return 501 with an explanation.

Requests for a specific plugin return 404.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from fastapi import APIRouter
from starlette.responses import Response

from api.errors import NotFound, Unsupported
from api.http.bodies import JsonResponse

router = APIRouter()

_NO_PLUGINS_MESSAGE = (
    "this engine has no plugins: its volume, network and log drivers are built in, "
    "and `docker info` lists them"
)
_NO_ATTESTATIONS_MESSAGE = "this engine does not show attestations of images"


@router.get("/plugins", response_model=None)
async def list_plugins() -> Response:
    """Return an empty list of plugins; clients request it when they start."""
    return JsonResponse([])


def _create_unsupported_handler(reason: str) -> Callable[[], Awaitable[Response]]:
    async def refuse() -> Response:
        raise Unsupported(reason)

    return refuse


@router.get("/plugins/{name:path}/json", response_model=None)
@router.delete("/plugins/{name:path}", response_model=None)
@router.post("/plugins/{name:path}/enable", response_model=None)
@router.post("/plugins/{name:path}/disable", response_model=None)
@router.post("/plugins/{name:path}/upgrade", response_model=None)
@router.post("/plugins/{name:path}/push", response_model=None)
@router.post("/plugins/{name:path}/set", response_model=None)
async def reject_plugin_request(name: str) -> Response:
    """Respond with 404, since there are no plugins. `docker inspect` tries plugins last."""
    raise NotFound(f'plugin "{name}" not found')


for _method, _path, _reason in (
    ("GET", "/images/{name:path}/attestations", _NO_ATTESTATIONS_MESSAGE),
    ("GET", "/plugins/privileges", _NO_PLUGINS_MESSAGE),
    ("POST", "/plugins/pull", _NO_PLUGINS_MESSAGE),
    ("POST", "/plugins/create", _NO_PLUGINS_MESSAGE),
):
    router.add_api_route(
        _path, _create_unsupported_handler(_reason), methods=[_method], response_model=None
    )
