"""Detect requests from buildx.

Its `GET /info` request has the same headers as that of any other Go client, so the User-Agent
cannot identify it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from starlette.requests import Request

from skep.api.http.hijack import get_connection


@contextmanager
def track_buildkit_connection(request: Request) -> Iterator[None]:
    """Increment the number of open BuildKit gRPC connections for the duration of the block."""
    request.app.state.buildkit_connections = _get_buildkit_connection_count(request) + 1
    try:
        yield
    finally:
        request.app.state.buildkit_connections -= 1


def is_from_buildx(request: Request) -> bool:
    """Return whether a request comes from buildx, or from Compose, which embeds buildx.

    A local client is recognized by its process name. Behind ssh, TCP or a proxy, buildx is
    recognized by its tracing header while a BuildKit connection is open.
    """
    if _get_buildkit_connection_count(request) > 0 and "traceparent" in request.headers:
        return True
    connection = get_connection(request.scope)
    return connection is not None and connection.peer_process.endswith(("buildx", "compose"))


def _get_buildkit_connection_count(request: Request) -> int:
    return getattr(request.app.state, "buildkit_connections", 0)
