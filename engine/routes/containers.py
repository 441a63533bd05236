"""Routes of the container lifecycle; logs and attach are in `containers_io`."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Annotated

import msgspec
from msgspec import UNSET
from msgspec.structs import replace
from starlette.requests import Request
from starlette.responses import Response

from engine.containers.core.create_versions import (
    PLATFORM_SINCE,
    RECURSIVE_READ_ONLY_SINCE,
    upgrade_request,
)
from engine.containers.create import create
from engine.containers.inspect import inspect, with_legacy_aliases, with_legacy_config
from engine.containers.links import unlink
from engine.containers.list import list_containers, without_annotations
from engine.containers.pause import pause, unpause
from engine.containers.remove import ContainerPruneResponse, prune, remove
from engine.containers.start import restart, start
from engine.containers.stop import kill, stop
from engine.containers.update import rename
from engine.containers.wait import wait
from engine.routes.envs import Containers, get_compatibility_level
from engine.routes.guards import get_guard
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.filters import to_prune_filters
from skep.api.http.bodies import (
    EmptyResponse,
    JsonResponse,
    StreamResponse,
    body,
    cancel_on_disconnect,
)
from skep.api.http.query import Arguments, Form, Query
from skep.api.http.rendering import redact
from skep.api.http.routing import Router
from skep.api.labels.check import check_labels
from skep.api.labels.row import LabelScope
from skep.api.types.containers import (
    ContainerCreateRequest,
    ContainerStorage,
    ContainerSummary,
    ContainerWaitResponse,
)
from skep.api.versions import effective_version, get_api_version

router = Router()

_WAIT_CONDITION_SINCE = (1, 30)
_SIGNAL_SINCE = (1, 42)
_ANNOTATIONS_IN_LIST_SINCE = (1, 46)
_IMAGE_MANIFEST_SINCE = (1, 48)
_STORAGE_SINCE = (1, 52)
_HEALTH_IN_LIST_SINCE = (1, 52)
_LEGACY_CONFIG_REMOVED_IN = (1, 52)
# A body up to this length counts as empty: "null" or "{}" with some whitespace.
_EMPTY_BODY_BYTES = 7
_USER_ALIASES_ONLY_SINCE = (1, 45)


@router.get("/containers/json")
async def list_all(request: Request, query: Query, env: Containers) -> Response:
    """List containers. Returns 400 for invalid filters."""
    version = get_api_version(request)
    rows: list[ContainerSummary] = await list_containers(
        env,
        include_stopped=query.boolean("all"),
        limit=query.integer("limit"),
        size=query.boolean("size"),
        filters=query.filters(),
        health=version >= _HEALTH_IN_LIST_SINCE,
        manifests=version >= _IMAGE_MANIFEST_SINCE,
    )
    if version < _ANNOTATIONS_IN_LIST_SINCE:
        rows = without_annotations(rows)
    return JsonResponse(rows)


@router.post("/containers/create")
async def create_container(
    request: Request,
    query: Query,
    env: Containers,
    spec: Annotated[ContainerCreateRequest, body(ContainerCreateRequest, has_ports=True)],
) -> Response:
    """Create a container. Returns 400, 404 (no image for the platform) or 409 (name in use)."""
    version = get_api_version(request)
    spec, warnings = upgrade_request(spec, version)
    # Label problems are only warnings: the same Compose file may also be deployed as a stack.
    labels = spec.Labels or {}
    warnings = [*warnings, *check_labels(labels, LabelScope.CONTAINER, [labels])]
    guard = get_guard(request)
    response = await create(
        env,
        spec,
        query.text("name"),
        platform=query.text("platform") if version >= PLATFORM_SINCE else "",
        # For restricted users, read-only mounts are recursive regardless of the API version.
        shallow_read_only=version < RECURSIVE_READ_ONLY_SINCE and guard is UNRESTRICTED,
        owner=guard.choose_owner(spec, query.text("name")) if guard is not UNRESTRICTED else None,
        admission=UNRESTRICTED if guard is UNRESTRICTED else guard.admission,
    )
    return JsonResponse(replace(response, Warnings=[*response.Warnings, *warnings]), status=201)


@router.post("/containers/prune")
async def prune_containers(request: Request, query: Form, env: Containers) -> Response:
    """Remove all stopped containers."""
    filters = to_prune_filters(query.filters(), get_compatibility_level(request))
    response: ContainerPruneResponse = await prune(env, filters)
    return JsonResponse(response)


@router.get("/containers/{ref:path}/json")
async def inspect_container(ref: str, request: Request, query: Query, env: Containers) -> Response:
    """Inspect a container. Returns 404 if it does not exist."""
    response = await inspect(env, ref, size=query.boolean("size"))
    version = effective_version(get_api_version(request), request.headers.get("user-agent", ""))
    if version < _IMAGE_MANIFEST_SINCE:
        response = replace(response, ImageManifestDescriptor=UNSET)
    if version >= _STORAGE_SINCE:
        response = replace(response, Storage=ContainerStorage())
    if version < _LEGACY_CONFIG_REMOVED_IN:
        response = with_legacy_config(env, response)
    return JsonResponse(
        response if version >= _USER_ALIASES_ONLY_SINCE else with_legacy_aliases(response)
    )


@router.post("/containers/{ref:path}/start")
async def start_container(ref: str, request: Request, query: Query, env: Containers) -> Response:
    """Start a container. Returns 304 (already running), 404, or 409 (being removed)."""
    if int(request.headers.get("content-length", "0")) > _EMPTY_BODY_BYTES:
        raise InvalidArgument(
            "starting container with non-empty request body was deprecated since API v1.22 and "
            "removed in v1.24"
        )
    if query.text("checkpoint"):
        raise InvalidArgument("checkpoints are not supported: start the container without one")
    if (guard := get_guard(request)) is not UNRESTRICTED:
        guard.check_start(ref)
    await start(env, ref)
    return EmptyResponse()


@router.post("/containers/{ref:path}/stop")
async def stop_container(ref: str, request: Request, query: Form, env: Containers) -> Response:
    """Stop a container. Returns 304 (not running) or 404."""
    await stop(env, ref, timeout_s=_parse_timeout(query), signal=_parse_signal(request, query))
    return EmptyResponse()


@router.post("/containers/{ref:path}/restart")
async def restart_container(ref: str, request: Request, query: Form, env: Containers) -> Response:
    """Restart a container. Returns 404 if it does not exist."""
    if (guard := get_guard(request)) is not UNRESTRICTED:
        guard.check_start(ref)
    await restart(env, ref, timeout_s=_parse_timeout(query), signal=_parse_signal(request, query))
    return EmptyResponse()


@router.post("/containers/{ref:path}/kill")
async def kill_container(ref: str, query: Form, env: Containers) -> Response:
    """Send a signal to a container. Returns 404, or 409 if it is not running."""
    await kill(env, ref, query.text("signal"))
    return EmptyResponse()


@router.post("/containers/{ref:path}/pause")
async def pause_container(ref: str, env: Containers) -> Response:
    """Pause a container. Returns 404, or 409 if it is not running."""
    await pause(env, ref)
    return EmptyResponse()


@router.post("/containers/{ref:path}/unpause")
async def unpause_container(ref: str, env: Containers) -> Response:
    """Unpause a container. Returns 404, or 409 if it is not paused."""
    await unpause(env, ref)
    return EmptyResponse()


@router.post("/containers/{ref:path}/rename")
async def rename_container(ref: str, request: Request, query: Form, env: Containers) -> Response:
    """Rename a container. Returns 404, or 409 if the name is in use."""
    if (guard := get_guard(request)) is not UNRESTRICTED:
        guard.check_rename(ref, query.text("name"))
    await rename(env, ref, query.text("name"))
    return EmptyResponse()


@router.post("/containers/{ref:path}/wait")
async def wait_for_container(ref: str, request: Request, query: Form, env: Containers) -> Response:
    """Wait for an exit: send the headers immediately, and the body once the condition is met."""
    if get_api_version(request) < _WAIT_CONDITION_SINCE:
        # These clients assume that the container has exited once they receive the headers.
        return JsonResponse(await cancel_on_disconnect(request, wait(env, ref)()))
    return StreamResponse(_stream_wait_result(request, wait(env, ref, query.text("condition"))))


@router.delete("/containers/{ref:path}")
async def remove_container(ref: str, query: Query, env: Containers) -> Response:
    """Remove a container or a link. Returns 404, or 409 if it is running and `force` is not set."""
    if query.boolean("link"):
        await unlink(env, ref)
        return EmptyResponse()
    await remove(env, ref, force=query.boolean("force"), volumes=query.boolean("v"))
    return EmptyResponse()


def _parse_signal(request: Request, query: Arguments) -> str:
    return query.text("signal") if get_api_version(request) >= _SIGNAL_SINCE else ""


def _parse_timeout(query: Arguments) -> int | None:
    return query.integer("t") if query.text("t") else None


async def _stream_wait_result(
    request: Request, respond: Callable[[], Awaitable[ContainerWaitResponse]]
) -> AsyncIterator[bytes]:
    yield msgspec.json.encode(redact(request.scope, await respond())) + b"\n"
