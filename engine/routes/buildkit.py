"""The routes of BuildKit's protocol, which upgrade an HTTP/1.1 connection to HTTP/2."""

from __future__ import annotations

from functools import partial

from fastapi import APIRouter, Request
from starlette.responses import Response

from api.access.control import CallCheck
from api.errors import InvalidArgument
from api.http.hijack import Duplex, UpgradeResponse, get_connection
from api.http.principals import get_principal
from engine.routes.buildx import track_buildkit_connection
from engine.routes.envs import BuildKit

router = APIRouter()


@router.post("/grpc")
async def serve_grpc(request: Request, server: BuildKit) -> Response:
    """Serve BuildKit's gRPC services. Responds with 400 without an upgrade request."""
    _check_upgrade(request)

    async def serve(duplex: Duplex) -> None:
        with track_buildkit_connection(request):
            await server.serve(duplex, _create_call_check(request))

    return UpgradeResponse(serve, protocol="h2c")


@router.post("/session")
async def accept_session(request: Request, server: BuildKit) -> Response:
    """Accept a BuildKit session, in which the client acts as the gRPC server.

    Responds with 400 without an upgrade request.
    """
    _check_upgrade(request)
    headers, check = request.headers.items(), _create_call_check(request)
    return UpgradeResponse(
        partial(server.serve_session, headers=headers, check=check), protocol="h2c"
    )


def _create_call_check(request: Request) -> CallCheck:
    """Return the access check for the calls inside a connection, which share its principal."""
    return partial(request.app.access.check, get_principal(request.scope), "POST")


def _check_upgrade(request: Request) -> None:
    connection = get_connection(request.scope)
    if connection is None or not connection.wants_upgrade:
        raise InvalidArgument("no upgrade proto in request")
