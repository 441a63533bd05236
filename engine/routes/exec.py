"""Routes of `docker exec`."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Request
from starlette.responses import Response

from api.http.bodies import EmptyResponse, JsonResponse, body
from api.http.hijack import UpgradeResponse
from api.http.query import Form
from api.http.stream_type import stream_media_type
from api.newer_fields import without_newer_fields
from api.types.exec import ExecCreateRequest, ExecCreateResponse, ExecStartRequest
from api.versions import get_api_version
from engine.containers.exec_create import exec_create
from engine.containers.exec_inspect import exec_inspect
from engine.containers.exec_resize import exec_resize
from engine.containers.exec_start import exec_start
from engine.routes.containers_io import parse_terminal_size
from engine.routes.envs import Containers
from engine.routes.guards import get_guard

router = APIRouter()

_FIELDS_ADDED_IN = {"ConsoleSize": (1, 42)}

CreateBody = Annotated[ExecCreateRequest, body(ExecCreateRequest)]
StartBody = Annotated[ExecStartRequest, body(ExecStartRequest, optional=True)]


@router.post("/containers/{ref:path}/exec")
async def create_exec(http: Request, ref: str, request: CreateBody, env: Containers) -> Response:
    """Create an exec. Returns 400 (no command) or 409 (container paused or not running)."""
    request, _ = without_newer_fields(request, get_api_version(http), _FIELDS_ADDED_IN)
    if guard := get_guard(http):
        guard.check_exec(ref, request)
    return JsonResponse(ExecCreateResponse(Id=await exec_create(env, ref, request)), status=201)


@router.post("/exec/{exec_id}/start")
async def start_exec(http: Request, exec_id: str, request: StartBody, env: Containers) -> Response:
    """Start an exec, detached or attached to this connection. Returns 409 if already started."""
    request, _ = without_newer_fields(request, get_api_version(http), _FIELDS_ADDED_IN)
    if guard := get_guard(http):
        guard.check_exec_start(exec_id)
    session = await exec_start(env, exec_id, request)
    if session is None:
        return EmptyResponse(200)
    media_type = stream_media_type(tty=session.tty, version=get_api_version(http))
    return UpgradeResponse(session.serve, media_type)


@router.post("/exec/{exec_id}/resize")
async def resize_exec(exec_id: str, query: Form, env: Containers) -> Response:
    """Resize an exec's TTY."""
    await exec_resize(env, exec_id, *parse_terminal_size(query))
    return EmptyResponse(200)


@router.get("/exec/{exec_id}/json")
async def inspect_exec(exec_id: str, env: Containers) -> Response:
    """Inspect an exec, including its exit code."""
    return JsonResponse(await exec_inspect(env, exec_id))
