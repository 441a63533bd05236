"""Routes for the logs of services, tasks and stacks."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Depends, Request
from starlette.responses import Response

from manager.logs.merged_lines import read_service_lines, read_stack_logs
from manager.logs.read import (
    LogsEnv,
    LogStream,
    parse_since_ns,
    parse_tail,
    read_service_logs,
    read_task_logs,
)
from manager.routing.dependencies import Query, get_cluster_env
from skep.api.http.bodies import StreamResponse
from skep.api.http.openapi import describe
from skep.api.http.query import Arguments
from skep.api.http.stream_type import stream_media_type
from skep.api.types.logs import LogOptions, StackLogLine
from skep.api.versions import get_api_version

Env = Annotated[LogsEnv, Depends(get_cluster_env)]

router = APIRouter()

_JSON_LINES = "application/x-ndjson"
_LINES_QUERY = {
    "follow": (bool, "Keep the stream open for new lines, also of new tasks."),
    "since": (str, "The earliest time: a Unix timestamp, or RFC 3339."),
    "tail": (str, "The number of lines from the end of each task's log, or `all`."),
    "search": (str, "Only lines with this text, in any case, among those that `tail` selects."),
}


@router.get("/services/{ref}/logs")
async def get_service_logs(request: Request, ref: str, query: Query, env: Env) -> Response:
    """Stream a service's logs: 400 if neither stdout nor stderr is set, 404 if not found."""
    return _stream_response(request, read_service_logs(env, ref, _parse_options(query)))


@router.get("/tasks/{ref}/logs")
async def get_task_logs(request: Request, ref: str, query: Query, env: Env) -> Response:
    """Stream a task's log: 400 if neither stdout nor stderr is set, 404 if not found."""
    return _stream_response(request, read_task_logs(env, ref, _parse_options(query)))


@router.get(
    "/stacks/{name}/logs",
    openapi_extra=describe(
        StackLogLine,
        media_type=_JSON_LINES,
        query={
            "service": (str, "Only this service, with or without the stack's prefix. Repeatable."),
            **_LINES_QUERY,
        },
    ),
)
async def get_stack_logs(name: str, query: Query, env: Env) -> Response:
    """Stream the log lines of a stack's services in chronological order."""
    options, search = _parse_options(query), query.text("search")
    lines = read_stack_logs(env, name, query.texts("service"), options, search)
    return StreamResponse(lines, media_type=_JSON_LINES)


@router.get(
    "/services/{ref}/log-lines",
    openapi_extra=describe(
        StackLogLine,
        media_type=_JSON_LINES,
        query={"task": (str, "Only the task with this id."), **_LINES_QUERY},
    ),
)
async def get_service_log_lines(ref: str, query: Query, env: Env) -> Response:
    """Stream the log lines of a service's tasks in chronological order."""
    options, search = _parse_options(query), query.text("search")
    lines = read_service_lines(env, ref, query.text("task"), options, search)
    return StreamResponse(lines, media_type=_JSON_LINES)


def _stream_response(request: Request, stream: LogStream) -> Response:
    media_type = stream_media_type(tty=stream.has_terminal, version=get_api_version(request))
    return StreamResponse(stream.chunks, media_type=media_type)


def _parse_options(query: Arguments) -> LogOptions:
    return LogOptions(
        follow=query.boolean("follow"),
        stdout=query.boolean("stdout"),
        stderr=query.boolean("stderr"),
        timestamps=query.boolean("timestamps"),
        details=query.boolean("details"),
        since_ns=parse_since_ns(query.text("since")),
        tail=parse_tail(query.text("tail")),
    )
