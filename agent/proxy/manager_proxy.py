"""Reverse proxy that forwards swarm API requests to the local manager.

Requests and responses pass through unchanged, with two exceptions. The daemon pins a service's
image by digest for clients before API 1.30; later clients do it themselves. It also delays the
response to a role change until the change completes.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from functools import lru_cache
from urllib.parse import quote

import msgspec
import structlog
from msgspec import Struct
from msgspec.structs import replace
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

from agent.swarm.core.swarm_status import SwarmStatus, get_manager_unavailable_error
from agent.swarm.ports.manager import Header, LocalManagerClient, ManagerRequest, ResponseStream
from skep.api.access.route_index import get_prefix
from skep.api.access.table import OPERATIONS, find_operation
from skep.api.errors import SkepError
from skep.api.http.bodies import (
    BufferedResponse,
    StreamResponse,
    build_json_decoder,
    cancel_on_disconnect,
    get_header,
    read_body,
)
from skep.api.http.hijack import Duplex, UpgradeResponse
from skep.api.http.principals import build_principal_headers, get_principal
from skep.api.http.query import get_arguments
from skep.api.http.splice import splice
from skep.api.references import parse_normalized
from skep.api.types.nodes import ROLE_CHANGE_HEADER
from skep.api.types.services import ServiceSpec
from skep.api.versions import format_version, get_api_version

log = structlog.get_logger(__name__)

DigestResolver = Callable[[str, str], Awaitable[str]]
"""Queries the registry for an image's digest, with an X-Registry-Auth header. Errors: SkepError."""

_CLIENTS_PIN_SINCE = (1, 30)
_SERVICE_WRITE = re.compile(r"/services/(?:create|[^/]+/update)")
_decode_spec = build_json_decoder(ServiceSpec)

_PREFIXES = frozenset(get_prefix(row.path) for row in OPERATIONS if row.is_forwarded)
_METHODS = frozenset({"GET", "POST", "PUT", "DELETE"})
# Smaller bodies are read completely, and sent together with their request.
_SMALL_BODY_BYTES = 256 << 10
_ROLE_CHANGE = ROLE_CHANGE_HEADER.lower().encode()
# Response headers that are not forwarded, because the daemon sets or consumes them itself.
_DAEMON_HEADERS = frozenset(
    {b"api-version", b"docker-experimental", b"ostype", b"server", b"date", _ROLE_CHANGE}
)
_NOT_PINNED_WARNING = (
    "with access control, the daemon does not record an image's digest: use API 1.30 or later"
)
_SAFE_PATH_CHARACTERS = "/:@!$&'*+(),;=~"


def needs_pinning(method: str, path: str, version: tuple[int, int]) -> bool:
    """Return whether a request stores a service's spec, and expects the daemon to pin its image."""
    is_legacy_client = version < _CLIENTS_PIN_SINCE
    return is_legacy_client and method == "POST" and _SERVICE_WRITE.fullmatch(path) is not None


async def pin_image(body: bytes, auth: str, find_digest: DigestResolver) -> tuple[bytes, list[str]]:
    """Return the spec with its image pinned by digest, and warnings.

    If the registry cannot be queried, the spec is returned unchanged, with a warning.
    """
    try:
        spec: ServiceSpec = _decode_spec(body)
    except SkepError:
        return body, []  # the manager rejects the invalid spec
    container = spec.TaskTemplate.ContainerSpec
    if container is None or not container.Image or "@" in container.Image:
        return body, []
    try:
        reference = parse_normalized(container.Image).with_default_tag()
        pinned_reference = reference.with_digest(await find_digest(container.Image, auth))
    except SkepError as error:
        log.warning("service.image_not_pinned", image=container.Image, error=error.message)
        return body, [
            f"image {container.Image} could not be accessed on a registry to record its digest: "
            "nodes may run different versions of it"
        ]
    template = replace(
        spec.TaskTemplate, ContainerSpec=replace(container, Image=pinned_reference.familiar)
    )
    return msgspec.json.encode(replace(spec, TaskTemplate=template)), []


def with_warnings(response_body: bytes, warnings: list[str]) -> bytes:
    """Add warnings to the response to a service's creation or update."""
    fields = msgspec.json.decode(response_body)
    return msgspec.json.encode({**fields, "Warnings": [*warnings, *(fields.get("Warnings") or ())]})


class ManagerProxyEnv(Struct, frozen=True):
    """The proxy's dependencies. `status` is reliable only after `wait_for_status` returns.

    `wait_for_role_change` takes the id of a node that was just promoted or demoted.
    """

    status: Callable[[], SwarmStatus]
    wait_for_status: Callable[[], Awaitable[None]]
    manager: LocalManagerClient
    find_digest: DigestResolver
    has_policy: Callable[[], bool] = lambda: False
    wait_for_role_change: Callable[[str], Awaitable[None]] | None = None


class ManagerProxy:
    """ASGI middleware that forwards the manager's operations, and passes the rest to `app`."""

    def __init__(self, app: ASGIApp, env: ManagerProxyEnv) -> None:
        self._app = app
        self._env = env

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Serve one request.

        Errors:  NotManager, ManagerRequired, SwarmLocked, ManagerNotReady and others if the local
                 manager is unavailable.
        """
        is_for_manager = _is_for_manager(scope["method"], scope["path"])
        return (self._relay if is_for_manager else self._app)(scope, receive, send)

    async def _relay(self, scope: Scope, receive: Receive, send: Send) -> None:
        response = await relay_to_manager(self._env, Request(scope, receive, send))
        await response(scope, receive, send)


@lru_cache(maxsize=32)
def _is_for_manager(method: str, path: str) -> bool:
    if get_prefix(path) not in _PREFIXES:
        return False
    match = find_operation(method, path)
    # A newer leader may know an operation that this release lacks.
    return method in _METHODS if match is None else match[0].is_forwarded


async def relay_to_manager(
    env: ManagerProxyEnv, request: Request, *, may_hijack: bool = False
) -> Response:
    """Forward a request and return the response: complete, as a stream, or hijacked."""
    await env.wait_for_status()
    error = get_manager_unavailable_error(env.status())
    if error is not None:
        raise error
    manager_request, warnings = await _build_request(env, request)
    if may_hijack:
        manager_request = dataclasses.replace(manager_request, wants_upgrade=True)
    async with AsyncExitStack() as stack:
        # If the client disconnects before the response starts, stop waiting.
        response = await cancel_on_disconnect(
            request, stack.enter_async_context(env.manager.send(manager_request))
        )
        if response.hijacked is not None:
            return _RelayedUpgrade(response, response.hijacked, stack.pop_all())
        body = response.buffered_body()
        if env.wait_for_role_change and (node_id := dict(response.headers).get(_ROLE_CHANGE)):
            # Read the body now, because a demotion may stop the local manager.
            body = (
                b"".join([chunk async for chunk in response.iter_chunks()])
                if body is None
                else body
            )
            await cancel_on_disconnect(request, env.wait_for_role_change(node_id.decode()))
        if warnings and response.status < 300:
            body = body or b"".join([chunk async for chunk in response.iter_chunks()])
            body = with_warnings(body, warnings)
        if body is not None:
            return BufferedResponse(response.status, _list_buffered_headers(response), body)
        headers = {
            name.decode("latin-1"): value.decode("latin-1")
            for name, value in _filter_response_headers(response)
        }
        media_type = headers.pop("content-type", "application/octet-stream")
        chunks = _ResponseBody(response, stack.pop_all())
        return StreamResponse(chunks, media_type, status=response.status, headers=headers)


async def _build_request(
    env: ManagerProxyEnv, request: Request
) -> tuple[ManagerRequest, list[str]]:
    """Return the request for the manager, and warnings to add to its response."""
    method, target, headers = (
        request.method.encode(),
        _build_target(request),
        _build_headers(request),
    )
    if (
        not needs_pinning(request.method, request.scope["path"], get_api_version(request))
        or get_arguments(request.scope).text("rollback") == "previous"
    ):
        return ManagerRequest(method, target, headers, await _read_or_stream_body(request)), []
    if env.has_policy() and not get_principal(request.scope).is_local_root:
        # The manager has not authorized the request yet, so the daemon must not query a registry.
        content = await _read_or_stream_body(request)
        return ManagerRequest(method, target, headers, content), [_NOT_PINNED_WARNING]
    auth = request.headers.get("x-registry-auth", "")
    body, warnings = await pin_image(await read_body(request), auth, env.find_digest)
    return ManagerRequest(method, target, headers, body), warnings


def _build_target(request: Request) -> bytes:
    path = quote(request.scope["path"], safe=_SAFE_PATH_CHARACTERS)
    query: bytes = request.scope["query_string"]
    target = f"/v{format_version(get_api_version(request))}{path}".encode()
    return target + b"?" + query if query else target


def _build_headers(request: Request) -> Sequence[Header]:
    """Return the request's headers, preceded by headers that identify the client."""
    return [*build_principal_headers(get_principal(request.scope)), *request.scope["headers"]]


async def _read_or_stream_body(request: Request) -> bytes | AsyncIterator[bytes]:
    length = get_header(request.scope, b"content-length")
    if not length:
        return request.stream() if get_header(request.scope, b"transfer-encoding") else b""
    return await request.body() if int(length) <= _SMALL_BODY_BYTES else request.stream()


def _filter_response_headers(response: ResponseStream) -> list[Header]:
    return [(name, value) for name, value in response.headers if name not in _DAEMON_HEADERS]


def _list_buffered_headers(response: ResponseStream) -> list[Header]:
    """Return a buffered response's headers without Content-Length, as the body may change."""
    return [
        header for header in _filter_response_headers(response) if header[0] != b"content-length"
    ]


class _ResponseBody:
    """The body of a response. Closing it releases the connection, even before the first chunk."""

    def __init__(self, response: ResponseStream, stack: AsyncExitStack) -> None:
        self._chunks = response.iter_chunks()
        self._stack = stack

    def __aiter__(self) -> _ResponseBody:
        return self

    async def __anext__(self) -> bytes:
        return await anext(self._chunks)

    async def aclose(self) -> None:
        """Release the connection."""
        await self._stack.aclose()


class _RelayedUpgrade(UpgradeResponse):
    """Splices the client to the manager's hijacked connection, which is released afterwards."""

    def __init__(self, response: ResponseStream, upstream: Duplex, stack: AsyncExitStack) -> None:
        media_type = dict(response.headers).get(b"content-type", b"").decode("latin-1")
        super().__init__(lambda client: splice(client, upstream), media_type)
        self._stack = stack

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async with self._stack:
            await super().__call__(scope, receive, send)
