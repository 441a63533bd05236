"""Serve the daemon's routes from a table.

A route is a coroutine function that returns a response. It takes only the request, path parameters
as strings, and dependencies that are resolved from the request.
"""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable
from typing import Any

from msgspec import Struct
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from skep.api.access.control import PageNotFound
from skep.api.access.route_index import RouteIndex, list_parameters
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
    """An ASGI application that finds each request's route in a `RouteIndex`."""

    def __init__(self) -> None:
        self._routes = RouteIndex[Route]()

    def add(self, spec: RouteSpec) -> None:
        """Add a route. Errors: TypeError if it has a parameter that no request can supply."""
        route = _analyze(spec)
        for method in spec.methods:
            self._routes.add(method, spec.path, route)

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Serve one request. Errors: PageNotFound, and those of the route."""
        match = self._routes.find(scope["method"], scope["path"])
        if match is None:
            raise PageNotFound
        route, arguments = match
        scope["path_params"] = arguments
        return route.serve(dict(arguments), scope, receive, send)


def _analyze(spec: RouteSpec) -> Route:
    request_param_name = None
    resolvers: list[tuple[str, Dependency]] = []
    string_names: set[str] = set()
    for name, parameter in inspect.signature(spec.endpoint, eval_str=True).parameters.items():
        if (dependency := find_dependency(parameter)) is not None:
            resolvers.append((name, dependency))
        elif parameter.annotation is Request:
            request_param_name = name
        elif parameter.annotation is str:
            string_names.add(name)
        else:
            raise TypeError(f"the route {spec.path} has an unsupported parameter: {name}")
    if string_names != set(list_parameters(spec.path)):
        raise TypeError(f"the route {spec.path} must take each parameter of its path, as a str")
    return Route(spec.endpoint, request_param_name, tuple(resolvers))
