"""Recognize buildx's `GET /info`, which has the headers of any other Go client."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from fastapi import Request

from api.http.hijack import connection_of


@contextmanager
def count_buildkit_connection(request: Request) -> Iterator[None]:
    """Count a connection for BuildKit's calls as open while the block runs."""
    request.app.state.buildkit_connections = _buildkit_connections(request) + 1
    try:
        yield
    finally:
        request.app.state.buildkit_connections -= 1


def is_from_buildx(request: Request) -> bool:
    """Return whether a request comes from buildx, or from compose, which contains it.

    A local client is known by its program's name. Behind ssh, TCP or a proxy, buildx is a traced
    client that has opened a BuildKit connection before.
    """
    if "traceparent" in request.headers and _buildkit_connections(request) > 0:
        return True
    connection = connection_of(request.scope)
    return connection is not None and connection.program.endswith(("buildx", "compose"))


def _buildkit_connections(request: Request) -> int:
    return getattr(request.app.state, "buildkit_connections", 0)
