"""Dispatch requests faster than FastAPI does, by analyzing each route once.

For each request, FastAPI tries the route patterns in turn and runs its general dependency solver.
This module looks routes up in a `RouteIndex`, and calls only the dependencies that a route
declares. It serves the simple routes: coroutine functions that return a response, and take only the
request, path parameters as strings, and dependencies of the request.
"""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable
from typing import Any

from msgspec import Struct
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

from skep.api.access.route_index import RouteIndex, get_prefix, list_parameters
from skep.api.http.routing import Dependency, RouteSpec, find_dependency


class Route(Struct, frozen=True):
    """A route whose arguments are path parameters, or dependencies that take only the request."""

    endpoint: Callable[..., Awaitable[Response]]
    request_param_name: str | None
    resolvers: tuple[tuple[str, Dependency], ...]

    async def serve(
        self, arguments: dict[str, Any], scope: Scope, receive: Receive, send: Send
    ) -> None:
        """Call the endpoint, and send its result."""
        request = Request(scope, receive, send)
        for name, resolve in self.resolvers:
            arguments[name] = await resolve(request)
        if self.request_param_name is not None:
            arguments[self.request_param_name] = request
        response = await self.endpoint(**arguments)
        await response(scope, receive, send)


class Dispatcher:
    """An ASGI application that serves simple routes from a table, and the rest by `fallback`."""

    def __init__(self, fallback: ASGIApp) -> None:
        self._fallback = fallback
        self._routes = RouteIndex[Route]()

    def add(self, spec: RouteSpec) -> bool:
        """Add a route if it is simple; return whether it is."""
        route = _to_simple_route(spec)
        if route is None:
            return False
        for method in spec.methods:
            self._routes.add(method, spec.path, route)
        return True

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Serve one request."""
        match = self._routes.find(scope["method"], scope["path"])
        if match is None:
            return self._fallback(scope, receive, send)
        route, arguments = match
        scope["path_params"] = arguments
        return route.serve(dict(arguments), scope, receive, send)


def _to_simple_route(spec: RouteSpec) -> Route | None:
    signature = inspect.signature(spec.endpoint, eval_str=True)
    if "{" in get_prefix(spec.path) or not _returns_response(spec.endpoint, signature):
        return None
    request_param_name = None
    resolvers: list[tuple[str, Dependency]] = []
    string_names: set[str] = set()
    for name, parameter in signature.parameters.items():
        dependency = find_dependency(parameter)
        if dependency is not None and _takes_only_request(dependency):
            resolvers.append((name, dependency))
        elif parameter.annotation is Request:
            request_param_name = name
        elif dependency is None and parameter.annotation is str:
            string_names.add(name)
        else:
            return None
    if string_names != set(list_parameters(spec.path)):
        return None
    return Route(spec.endpoint, request_param_name, tuple(resolvers))


def _returns_response(endpoint: Callable[..., Any], signature: inspect.Signature) -> bool:
    """Return whether an endpoint is a coroutine function that returns a response, not a value."""
    result = signature.return_annotation
    is_response = isinstance(result, type) and issubclass(result, Response)
    return is_response and inspect.iscoroutinefunction(endpoint)


def _takes_only_request(dependency: Dependency) -> bool:
    parameters = inspect.signature(dependency).parameters
    return list(parameters) == ["request"] and inspect.iscoroutinefunction(dependency)
