"""Routes of container I/O: logs, attach, port forwarding, resize and top."""

from __future__ import annotations

import re

from starlette.requests import Request
from starlette.responses import Response

from engine.containers.attach import AttachQuery, attach
from engine.containers.logs import logs, resolve_for_logs
from engine.containers.port_forward import port_forward
from engine.containers.resize import resize
from engine.containers.top import top
from engine.core.timestamps import parse_timestamp
from engine.logs.core.log_renderer import LogQuery
from engine.routes.envs import Containers
from engine.routes.guards import get_guard
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.http.bodies import EmptyResponse, JsonResponse, StreamResponse
from skep.api.http.hijack import UpgradeResponse
from skep.api.http.openapi import describe
from skep.api.http.query import Arguments, Form, Query
from skep.api.http.routing import Router
from skep.api.http.stream_type import MULTIPLEXED, stream_media_type
from skep.api.http.websocket import WebSocketResponse, check_handshake
from skep.api.types.containers import ContainerTopResponse
from skep.api.versions import get_api_version

router = Router()

# Before this version, a websocket always had all three streams.
_STREAM_SELECTION_SINCE = (1, 42)
_BINARY_FRAMES_SINCE = (1, 28)

_TAIL_COUNT = re.compile(r"\+?[0-9]{1,18}")


@router.get("/containers/{ref:path}/logs")
async def container_logs(request: Request, ref: str, query: Query, env: Containers) -> Response:
    """Stream a container's log. Returns 400 (no stream selected) or 501 (unreadable driver)."""
    tty = resolve_for_logs(env, ref).config.Tty
    chunks = await logs(
        env,
        ref,
        _parse_log_query(query),
        follow=query.boolean("follow"),
        details=query.boolean("details"),
    )
    return StreamResponse(
        chunks, media_type=stream_media_type(tty=tty, version=get_api_version(request))
    )


def _parse_log_query(query: Arguments) -> LogQuery:
    tail = query.text("tail")
    return LogQuery(
        stdout=query.boolean("stdout"),
        stderr=query.boolean("stderr"),
        since_ns=_parse_time(query, "since"),
        until_ns=_parse_time(query, "until"),
        timestamps=query.boolean("timestamps"),
        tail=int(tail) if _TAIL_COUNT.fullmatch(tail) else None,
    )


def _parse_time(query: Arguments, name: str) -> int:
    text = query.text(name)
    return parse_timestamp(text) if text else 0


@router.post("/containers/{ref:path}/attach")
async def attach_container(request: Request, ref: str, query: Query, env: Containers) -> Response:
    """Attach to a container's stdio. Returns 409 if it is paused or restarting."""
    attach_query = AttachQuery(
        logs=query.boolean("logs"),
        stream=query.boolean("stream"),
        stdin=query.boolean("stdin"),
        stdout=query.boolean("stdout"),
        stderr=query.boolean("stderr"),
        detach_keys=query.text("detachKeys"),
    )
    session = await attach(env, ref, attach_query)
    media_type = stream_media_type(tty=session.tty, version=get_api_version(request))
    return UpgradeResponse(session.serve, media_type)


@router.get("/containers/{ref:path}/attach/ws")
async def attach_websocket(request: Request, ref: str, query: Query, env: Containers) -> Response:
    """Attach a websocket to a container's stdio. Returns 400 without a valid handshake."""
    can_select_streams = get_api_version(request) >= _STREAM_SELECTION_SINCE
    attach_query = AttachQuery(
        logs=query.boolean("logs"),
        stream=query.boolean("stream"),
        stdin=query.boolean("stdin") or not can_select_streams,
        stdout=query.boolean("stdout") or not can_select_streams,
        stderr=query.boolean("stderr") or not can_select_streams,
        detach_keys=query.text("detachKeys"),
        framed=False,
    )
    key = check_handshake(request)
    is_text = get_api_version(request) < _BINARY_FRAMES_SINCE
    return WebSocketResponse((await attach(env, ref, attach_query)).serve, key, is_text=is_text)


@router.post(
    "/containers/{ref:path}/port-forward",
    openapi_extra=describe(bytes, status=101, query={"port": (int, "The container's TCP port.")}),
)
async def forward_port(ref: str, query: Query, env: Containers) -> Response:
    """Connect to a TCP port inside a container's network namespace. Returns 409 if that fails."""
    return UpgradeResponse(await port_forward(env, ref, query.integer("port")), MULTIPLEXED)


@router.post("/containers/{ref:path}/resize")
async def resize_container(ref: str, query: Form, env: Containers) -> Response:
    """Resize a container's TTY. Returns 409 if it is not running."""
    await resize(env, ref, *parse_terminal_size(query))
    return EmptyResponse(200)


@router.get("/containers/{ref:path}/top")
async def container_top(request: Request, ref: str, query: Query, env: Containers) -> Response:
    """List a container's processes. Returns 409 (not running) or 400 (invalid `ps` arguments)."""
    if (guard := get_guard(request)) is not UNRESTRICTED:
        guard.check_ps_arguments(query.text("ps_args"))
    table = await top(env, ref, query.text("ps_args"))
    return JsonResponse(ContainerTopResponse(Titles=table.titles, Processes=table.rows))


def parse_terminal_size(query: Arguments) -> tuple[int, int]:
    """Return the height and width in characters. Errors: InvalidArgument if either is missing."""
    for name, dimension in (("h", "height"), ("w", "width")):
        if not query.text(name):
            raise InvalidArgument(f'invalid resize {dimension} "": invalid syntax')
    return query.integer("h"), query.integer("w")
