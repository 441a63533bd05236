"""Declare the daemon's routes in FastAPI's notation, without importing FastAPI (20 MB per node)."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Any

from msgspec import Struct
from starlette.requests import Request

Endpoint = Callable[..., Any]
Dependency = Callable[[Request], Awaitable[Any]]
_Decorator = Callable[[Endpoint], Endpoint]


class Depends(Struct, frozen=True):
    """Marks a parameter as injected: `dependency` computes its value from the request."""

    dependency: Dependency


class RouteSpec(Struct, frozen=True):
    """A declared route. `openapi_extra` holds its OpenAPI metadata, as built by `describe`."""

    path: str
    endpoint: Endpoint
    methods: Collection[str]
    openapi_extra: Mapping[str, Any] | None = None


class Router:
    """Collects the routes of one module."""

    def __init__(self) -> None:
        self.routes: list[RouteSpec] = []

    def route(
        self, methods: Collection[str], path: str, openapi_extra: Mapping[str, Any] | None = None
    ) -> _Decorator:
        """Return a decorator that adds a route."""

        def add(endpoint: Endpoint) -> Endpoint:
            self.routes.append(RouteSpec(path, endpoint, methods, openapi_extra))
            return endpoint

        return add

    def get(self, path: str, openapi_extra: Mapping[str, Any] | None = None) -> _Decorator:
        """Return a decorator that adds a GET route."""
        return self.route(("GET",), path, openapi_extra)

    def head(self, path: str, openapi_extra: Mapping[str, Any] | None = None) -> _Decorator:
        """Return a decorator that adds a HEAD route."""
        return self.route(("HEAD",), path, openapi_extra)

    def post(self, path: str, openapi_extra: Mapping[str, Any] | None = None) -> _Decorator:
        """Return a decorator that adds a POST route."""
        return self.route(("POST",), path, openapi_extra)

    def put(self, path: str, openapi_extra: Mapping[str, Any] | None = None) -> _Decorator:
        """Return a decorator that adds a PUT route."""
        return self.route(("PUT",), path, openapi_extra)

    def delete(self, path: str, openapi_extra: Mapping[str, Any] | None = None) -> _Decorator:
        """Return a decorator that adds a DELETE route."""
        return self.route(("DELETE",), path, openapi_extra)


def find_dependency(parameter: inspect.Parameter) -> Dependency | None:
    """Return the dependency from a parameter's `Depends` marker (ours or FastAPI's), if any."""
    markers = (parameter.default, *getattr(parameter.annotation, "__metadata__", ()))
    return next((marker.dependency for marker in markers if hasattr(marker, "dependency")), None)
