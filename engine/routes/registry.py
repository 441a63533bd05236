"""Routes that query a registry: `docker login`, and inspecting a remote image."""

from __future__ import annotations

from typing import Annotated

from starlette.requests import Request

from engine.images.distribution import inspect_distribution, login
from engine.routes.envs import Images
from skep.api.http.bodies import JsonResponse, body
from skep.api.http.routing import Router
from skep.api.types.registry import AuthConfig
from skep.registry.credentials import parse_credentials

router = Router()


@router.post("/auth")
async def post_auth(env: Images, auth: Annotated[AuthConfig, body(AuthConfig)]) -> JsonResponse:
    """Check credentials. Returns 401 if the registry rejects them."""
    return JsonResponse(await login(env, auth))


@router.get("/distribution/{name:path}/json")
async def get_distribution(request: Request, env: Images, name: str) -> JsonResponse:
    """Describe an image in its registry: digest, size, platforms."""
    auth = parse_credentials(request.headers.get("x-registry-auth", ""))
    return JsonResponse(await inspect_distribution(env, name, auth))
