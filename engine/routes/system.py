"""System routes: ping, version, info, events and disk usage."""

from __future__ import annotations

from starlette.requests import Request
from starlette.responses import Response

from engine.events.stream import EventQuery, EventStream, stream_batches
from engine.routes.buildkit import is_from_buildx
from engine.routes.envs import System, get_ping_state
from engine.routes.guards import get_event_check
from engine.system.disk_usage import disk_usage, legacy_disk_usage
from engine.system.info import adapt_for_buildx, adapt_to_api_version, info
from engine.system.version import version
from skep.api.http.bodies import BufferedResponse, JsonResponse, StreamResponse
from skep.api.http.openapi import describe
from skep.api.http.query import Query
from skep.api.http.routing import Router
from skep.api.types.monitoring.cluster_events import ContainerEventBatch
from skep.api.versions import get_api_version

router = Router()

_PING_HEADERS = (
    (b"content-type", b"text/plain; charset=utf-8"),
    (b"builder-version", b"2"),
    (b"cache-control", b"no-cache, no-store, must-revalidate"),
    (b"pragma", b"no-cache"),
)
_IMAGE_CREATE_SINCE = (1, 46)
_LEGACY_FORMATS_REMOVED_IN = (1, 52)
_JSON_SEQ = "application/json-seq"
_STREAM_TYPES = ("application/jsonl", "application/x-ndjson", _JSON_SEQ)


@router.route(("GET", "HEAD"), "/_ping")
async def ping(request: Request) -> Response:
    """Respond with OK; the headers describe the engine to clients."""
    body = b"" if request.method == "HEAD" else b"OK"
    state = get_ping_state(request)
    return BufferedResponse(200, [*_PING_HEADERS, (b"swarm", state.encode())], body)


@router.get("/version")
async def get_version(env: System) -> JsonResponse:
    """Return the engine's version."""
    return JsonResponse(await version(env))


@router.get("/info")
async def get_info(request: Request, env: System) -> JsonResponse:
    """Describe the engine and its host."""
    response = await info(env)
    if is_from_buildx(request):
        response = adapt_for_buildx(response)
    return JsonResponse(adapt_to_api_version(response, get_api_version(request)))


@router.get("/events")
async def get_events(request: Request, env: System, query: Query) -> StreamResponse:
    """Stream events as JSON lines."""
    is_legacy = get_api_version(request) < _LEGACY_FORMATS_REMOVED_IN
    accept_header = request.headers.get("accept", "")
    default_type = "application/json" if is_legacy else _STREAM_TYPES[0]
    media_type = next(
        (candidate for candidate in _STREAM_TYPES if candidate in accept_header), default_type
    )
    event_query = EventQuery(
        since_ns=query.timestamp_ns("since"),
        until_ns=query.timestamp_ns("until"),
        filters=query.filters(),
        legacy=is_legacy,
        is_json_seq=media_type == _JSON_SEQ,
        hide_image_create=get_api_version(request) < _IMAGE_CREATE_SINCE,
        check=get_event_check(request),
    )
    return StreamResponse(EventStream(env.events, env.clock, event_query), media_type)


@router.get(
    "/skep/events",
    openapi_extra=describe(
        ContainerEventBatch,
        media_type="application/x-ndjson",
        query={
            "after": (int, "Send the events after this time, in nanoseconds since the epoch."),
            "execs": (bool, "Include the events of execs."),
        },
    ),
)
async def get_event_batches(request: Request, env: System, query: Query) -> StreamResponse:
    """Stream this node's container events, from which managers build the cluster's stream."""
    batches = stream_batches(
        env.events,
        env.clock,
        query.integer("after"),
        include_execs=query.boolean("execs"),
        check=get_event_check(request),
    )
    return StreamResponse(batches, "application/x-ndjson")


@router.get("/system/df")
async def get_disk_usage(request: Request, env: System, query: Query) -> JsonResponse:
    """Return the disk usage of objects."""
    kinds = query.texts("type")
    version = get_api_version(request)
    if version < _LEGACY_FORMATS_REMOVED_IN:
        return JsonResponse(await legacy_disk_usage(env, kinds, version))
    return JsonResponse(await disk_usage(env, kinds, version, is_verbose=query.boolean("verbose")))
