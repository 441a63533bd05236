"""Routes for the logs of services, tasks and stacks."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Depends, Request
from msgspec.structs import replace
from starlette.responses import Response

from manager.logs.core.kept import select_permitted
from manager.logs.core.selection import LogSelector
from manager.logs.merged_lines import read_lines
from manager.logs.read import (
    LogsEnv,
    LogStream,
    parse_since_ns,
    parse_tail,
    read_service_logs,
    read_task_logs,
)
from manager.logs.targets import TargetResolver
from manager.routing.dependencies import Query, get_cluster_env
from manager.state.queries.compatibility import is_change_disabled
from skep.api.access.operation import Resource
from skep.api.behavior_changes.v0_4 import KEPT_LOGS
from skep.api.errors import InvalidArgument
from skep.api.http.bodies import StreamResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate
from skep.api.http.query import Arguments
from skep.api.http.stream_type import stream_media_type
from skep.api.types.monitoring.logs import MAX_SEARCH_LENGTH, LogOptions, StackLogLine
from skep.api.versions import get_api_version

Env = Annotated[LogsEnv, Depends(get_cluster_env)]

router = APIRouter()

_JSON_LINES = "application/x-ndjson"
_LINES_QUERY = {
    "follow": (bool, "Keep the stream open for new lines, also of new tasks."),
    "since": (str, "The earliest time: a Unix timestamp, or RFC 3339."),
    "until": (str, "The latest time: a Unix timestamp, or RFC 3339."),
    "tail": (str, "The number of lines from the end of each task's log, or `all`."),
    "grep": (str, "Only lines with this text, in any case. `tail` counts only these lines."),
    "search": (str, "Only lines with this text, in any case, among those that `tail` selects."),
    "task": (str, "Only the task with this id, or with a prefix of at least 8 characters."),
    "warnings": (bool, "Also send lines with a `Warning`, which name the nodes not read."),
}
_KEPT_QUERY = {
    "kept": (bool, "Include kept logs. The default from level 0.4.0, and with `grep` or `until`.")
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
            **_KEPT_QUERY,
        },
    ),
)
async def get_stack_logs(request: Request, name: str, query: Query, env: Env) -> Response:
    """Stream the log lines of a stack's services in chronological order."""
    options = _parse_line_options(query)
    resolver = _create_resolver(request, env, "stack", _includes_kept(env, query, options))
    selector = await resolver.select_stack(name, query.texts("service"), query.text("task"))
    return _lines_response(env, query, selector, options)


@router.get(
    "/services/{ref}/log-lines",
    openapi_extra=describe(
        StackLogLine,
        media_type=_JSON_LINES,
        query={**_LINES_QUERY, **_KEPT_QUERY},
    ),
)
async def get_service_log_lines(request: Request, ref: str, query: Query, env: Env) -> Response:
    """Stream the log lines of a service's tasks in chronological order."""
    options = _parse_line_options(query)
    resolver = _create_resolver(request, env, "service", _includes_kept(env, query, options))
    selector = await resolver.select_service(ref, query.text("task"))
    return _lines_response(env, query, selector, options)


@router.get(
    "/cluster/kept-logs/{ref}/lines",
    openapi_extra=describe(StackLogLine, media_type=_JSON_LINES, query=_LINES_QUERY),
)
async def get_kept_log_lines(request: Request, ref: str, query: Query, env: Env) -> Response:
    """Stream the log lines of a service or task that the managers have forgotten."""
    options = _parse_line_options(query)
    resolver = _create_resolver(request, env, "service", includes_kept=True)
    selector, summary = await resolver.select_forgotten(ref, query.text("task"))
    annotate(request.scope, stack=summary.Logs[0].Stack if summary.Logs else "")
    return _lines_response(env, query, selector, options)


def _includes_kept(env: LogsEnv, query: Arguments, options: LogOptions) -> bool:
    if query.text("kept"):
        return query.strict_boolean("kept")
    is_search = bool(options.search or options.until_ns)
    return is_search or not is_change_disabled(env.store.view(), KEPT_LOGS)


def _create_resolver(
    request: Request, env: LogsEnv, kind: Resource, includes_kept: bool
) -> TargetResolver:
    permitted = select_permitted(env.rights, "logs", kind) if includes_kept else None
    return TargetResolver(env.store.view(), request.app.state.open_stream, permitted)


def _lines_response(
    env: LogsEnv, query: Arguments, selector: LogSelector, options: LogOptions
) -> Response:
    has_warnings = query.boolean("warnings")
    lines = read_lines(env, selector, options, query.text("search"), has_warnings=has_warnings)
    return StreamResponse(lines, media_type=_JSON_LINES)


def _parse_line_options(query: Arguments) -> LogOptions:
    options, text = _parse_options(query), query.text("grep")
    until_ns = parse_since_ns(query.text("until"))
    if len(text) > MAX_SEARCH_LENGTH or "\n" in text:
        raise InvalidArgument(
            f"the text to search for must be one line of at most {MAX_SEARCH_LENGTH} characters"
        )
    if until_ns and options.follow:
        raise InvalidArgument("`until` cannot be combined with `follow`")
    if until_ns and until_ns < options.since_ns:
        raise InvalidArgument("`until` is earlier than `since`, so no line can match")
    return replace(options, until_ns=until_ns, search=text)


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
