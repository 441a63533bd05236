"""Routes of `docker stats` and `docker update`."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from typing import Annotated

import msgspec
from starlette.requests import Request
from starlette.responses import Response

from engine.containers.core.update import without_ignored_fields
from engine.containers.stats import stats_once, stats_stream
from engine.containers.update import update
from engine.routes.envs import Containers
from engine.routes.guards import get_guard
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.http.bodies import JsonResponse, StreamResponse, body
from skep.api.http.query import Query
from skep.api.http.routing import Router
from skep.api.types.containers import ContainerUpdateRequest, ContainerUpdateResponse
from skep.api.types.stats import ContainerStatsResponse
from skep.api.versions import get_api_version

router = Router()

_ONE_SHOT_SINCE = (1, 41)
_OS_TYPE_SINCE = (1, 52)


@router.get("/containers/{ref:path}/stats")
async def container_stats(ref: str, request: Request, query: Query, env: Containers) -> Response:
    """Stream a container's resource usage every second, or send one sample with `stream=0`."""
    is_stream = query.boolean("stream", default=True)
    one_shot = query.boolean("one-shot") and get_api_version(request) >= _ONE_SHOT_SINCE
    if is_stream and one_shot:
        raise InvalidArgument("cannot have stream=true and one-shot=true")
    include_os_type = get_api_version(request) >= _OS_TYPE_SINCE
    if is_stream:
        return StreamResponse(_encode_lines(stats_stream(env, ref, os_type=include_os_type)))
    return JsonResponse(await stats_once(env, ref, one_shot=one_shot, os_type=include_os_type))


@router.post("/containers/{ref:path}/update")
async def update_container(
    ref: str,
    request: Request,
    env: Containers,
    update_request: Annotated[ContainerUpdateRequest, body(ContainerUpdateRequest, optional=True)],
) -> Response:
    """Update resource limits and the restart policy. Returns 400, 404, or 409 (being removed)."""
    if (guard := get_guard(request)) is not UNRESTRICTED:
        guard.check_update(ref, update_request)
    update_request, warnings = without_ignored_fields(update_request, get_api_version(request))
    warnings += await update(env, ref, update_request)
    return JsonResponse(ContainerUpdateResponse(warnings))


async def _encode_lines(
    responses: AsyncGenerator[ContainerStatsResponse, None],
) -> AsyncIterator[bytes]:
    async with aclosing(responses):
        async for response in responses:
            yield msgspec.json.encode(response) + b"\n"
