"""Routes of `docker exec`."""

from __future__ import annotations

from contextlib import suppress
from typing import Annotated

from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Scope

from engine.containers.env import ContainersEnv
from engine.containers.exec_create import exec_create
from engine.containers.exec_instance import exec_inspect, get_instance
from engine.containers.exec_start import exec_start
from engine.containers.resize import exec_resize
from engine.routes.containers_io import parse_terminal_size
from engine.routes.envs import Containers
from engine.routes.guards import get_guard
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.audit.core.details import describe_exec
from skep.api.errors import NoSuchExec
from skep.api.http.bodies import EmptyResponse, JsonResponse, body
from skep.api.http.hijack import Duplex, UpgradeResponse
from skep.api.http.principals import annotate, get_annotations
from skep.api.http.query import Form
from skep.api.http.routing import Router
from skep.api.http.stream_type import stream_media_type
from skep.api.newer_fields import without_newer_fields
from skep.api.types.exec import ExecCreateRequest, ExecCreateResponse, ExecStartRequest
from skep.api.versions import get_api_version

router = Router()

_FIELDS_ADDED_IN = {"ConsoleSize": (1, 42)}

CreateBody = Annotated[ExecCreateRequest, body(ExecCreateRequest)]
StartBody = Annotated[ExecStartRequest, body(ExecStartRequest, optional=True)]


@router.post("/containers/{ref:path}/exec")
async def create_exec(http: Request, ref: str, request: CreateBody, env: Containers) -> Response:
    """Create an exec. Returns 400 (no command) or 409 (container paused or not running)."""
    request, _ = without_newer_fields(request, get_api_version(http), _FIELDS_ADDED_IN)
    if (guard := get_guard(http)) is not UNRESTRICTED:
        guard.check_exec(ref, request)
    return JsonResponse(ExecCreateResponse(Id=await exec_create(env, ref, request)), status=201)


@router.post("/exec/{exec_id}/start")
async def start_exec(http: Request, exec_id: str, request: StartBody, env: Containers) -> Response:
    """Start an exec, detached or attached to this connection. Returns 409 if already started."""
    request, _ = without_newer_fields(request, get_api_version(http), _FIELDS_ADDED_IN)
    if (guard := get_guard(http)) is not UNRESTRICTED:
        guard.check_exec_start(exec_id)
    audit_annotations = get_annotations(http.scope)
    if audit_annotations is not None:
        audit_annotations.details |= describe_exec(get_instance(env, exec_id).request)
        annotate(http.scope, detach=request.Detach)
    session = await exec_start(env, exec_id, request)
    if session is None:
        return EmptyResponse(200)
    media_type = stream_media_type(tty=session.tty, version=get_api_version(http))

    async def serve(client: Duplex) -> None:
        try:
            await session.serve(client)
        finally:
            _annotate_exit(http.scope, env, exec_id)

    return UpgradeResponse(session.serve if audit_annotations is None else serve, media_type)


def _annotate_exit(scope: Scope, env: ContainersEnv, exec_id: str) -> None:
    """Add the exit code to the audit record, or note that the command outlives its client."""
    with suppress(NoSuchExec):
        state = get_instance(env, exec_id).state
        if state.exit_code is None and (audit_annotations := get_annotations(scope)) is not None:
            audit_annotations.exchange.is_truncated = True
        elif state.exit_code is not None:
            error = "" if state.pid else "the command could not be started"
            annotate(scope, error=error, exit_code=state.exit_code)


@router.post("/exec/{exec_id}/resize")
async def resize_exec(exec_id: str, query: Form, env: Containers) -> Response:
    """Resize an exec's TTY."""
    await exec_resize(env, exec_id, *parse_terminal_size(query))
    return EmptyResponse(200)


@router.get("/exec/{exec_id}/json")
async def inspect_exec(exec_id: str, env: Containers) -> Response:
    """Inspect an exec, including its exit code."""
    return JsonResponse(await exec_inspect(env, exec_id))
