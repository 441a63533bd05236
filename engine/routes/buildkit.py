"""The routes of BuildKit's protocol, which upgrade an HTTP/1.1 connection to HTTP/2."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from starlette.requests import Request
from starlette.responses import Response

from engine.builder.buildkit.server import BuildPeer
from engine.routes.envs import BuildKit, get_user, restrict_build_env
from skep.api.errors import InvalidArgument
from skep.api.http.hijack import Duplex, UpgradeResponse, get_connection
from skep.api.http.principals import get_principal
from skep.api.http.routing import Router

router = Router()


@router.post("/grpc")
async def serve_grpc(request: Request, server: BuildKit) -> Response:
    """Serve BuildKit's gRPC services. Returns 400 unless the client requests an upgrade."""
    _check_upgrade(request)

    async def serve(duplex: Duplex) -> None:
        with _track_buildkit_connection(request):
            await server.serve(duplex, _create_peer(request))

    return UpgradeResponse(serve, protocol="h2c")


@router.post("/session")
async def accept_session(request: Request, server: BuildKit) -> Response:
    """Accept a BuildKit session, in which the client acts as the gRPC server.

    Returns 400 unless the client requests an upgrade.
    """
    _check_upgrade(request)
    headers, peer = request.headers.items(), _create_peer(request)
    return UpgradeResponse(
        partial(server.serve_session, headers=headers, peer=peer), protocol="h2c"
    )


def _create_peer(request: Request) -> BuildPeer:
    """Return the connection's peer. All its gRPC calls are authorized as the same principal."""
    check = partial(request.app.access.check, get_principal(request.scope), "POST")
    return BuildPeer(get_user(request), check, restrict_build_env)


def _check_upgrade(request: Request) -> None:
    connection = get_connection(request.scope)
    if connection is None or not connection.wants_upgrade:
        raise InvalidArgument("no upgrade proto in request")


@contextmanager
def _track_buildkit_connection(request: Request) -> Iterator[None]:
    """Increment the number of open BuildKit gRPC connections for the duration of the block."""
    request.app.state.buildkit_connections = _get_buildkit_connection_count(request) + 1
    try:
        yield
    finally:
        request.app.state.buildkit_connections -= 1


def is_from_buildx(request: Request) -> bool:
    """Return whether a request comes from buildx, or from Compose, which embeds buildx.

    In `GET /info`, buildx sends the same User-Agent as any Go client, so a local buildx is detected
    by its process name. Over ssh, TCP or a proxy, it is detected by its tracing header, provided
    a BuildKit connection is open.
    """
    if _get_buildkit_connection_count(request) > 0 and "traceparent" in request.headers:
        return True
    connection = get_connection(request.scope)
    return connection is not None and connection.peer_process.endswith(("buildx", "compose"))


def _get_buildkit_connection_count(request: Request) -> int:
    return getattr(request.app.state, "buildkit_connections", 0)
