"""Detect requests from buildx, whose `GET /info` has the same headers as other Go clients'."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from fastapi import Request

from api.http.hijack import connection_of


@contextmanager
def count_buildkit_connection(request: Request) -> Iterator[None]:
    """Count a BuildKit gRPC connection as open while the block runs."""
    request.app.state.buildkit_connections = _buildkit_connections(request) + 1
    try:
        yield
    finally:
        request.app.state.buildkit_connections -= 1


def is_from_buildx(request: Request) -> bool:
    """Return whether a request comes from buildx, or from Compose, which embeds buildx.

    A local client is recognized by its process name. Behind ssh, TCP or a proxy, buildx is
    recognized by its tracing header while a BuildKit connection is open.
    """
    if "traceparent" in request.headers and _buildkit_connections(request) > 0:
        return True
    connection = connection_of(request.scope)
    return connection is not None and connection.peer_process.endswith(("buildx", "compose"))


def _buildkit_connections(request: Request) -> int:
    return getattr(request.app.state, "buildkit_connections", 0)
