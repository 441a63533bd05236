"""Serve the daemon's routes from a table.

A route is a coroutine function that returns a response. It takes only the request, path parameters
as strings, and dependencies that are resolved from the request.
"""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable

from msgspec import Struct
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from skep.api.access.control import PageNotFound
from skep.api.access.route_index import RouteIndex, list_parameters
from skep.api.http.routing import Dependency, Endpoint, RouteSpec, find_dependency


class Route(Struct, frozen=True):
    """A route whose arguments are path parameters, or dependencies that take only the request."""

    endpoint: Callable[..., Awaitable[Response]]
    request_param_name: str | None
    resolvers: tuple[tuple[str, Dependency], ...]

    async def call(self, request: Request) -> Response:
        """Resolve the dependencies, and call the endpoint."""
        arguments = dict(request.scope["path_params"])
        for name, resolve in self.resolvers:
            arguments[name] = await resolve(request)
        if self.request_param_name is not None:
            arguments[self.request_param_name] = request
        return await self.endpoint(**arguments)


class Dispatcher:
    """An ASGI application that finds each request's route in a `RouteIndex`."""

    def __init__(self) -> None:
        self._routes = RouteIndex[Route]()

    def add(self, spec: RouteSpec) -> None:
        """Add a route. Errors: TypeError if it has a parameter that no request can supply."""
        route = analyze_route(spec.path, spec.endpoint)
        for method in spec.methods:
            self._routes.add(method, spec.path, route)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request. Errors: PageNotFound, and those of the route."""
        match = self._routes.find(scope["method"], scope["path"])
        if match is None:
            raise PageNotFound
        route, scope["path_params"] = match
        response = await route.call(Request(scope, receive, send))
        await response(scope, receive, send)


def analyze_route(path: str, endpoint: Endpoint) -> Route:
    """Work out how to supply an endpoint's parameters. Errors: TypeError if one is unsupported."""
    request_param_name = None
    resolvers: list[tuple[str, Dependency]] = []
    string_names: set[str] = set()
    for name, parameter in inspect.signature(endpoint, eval_str=True).parameters.items():
        if (dependency := find_dependency(parameter)) is not None:
            resolvers.append((name, dependency))
        elif parameter.annotation is Request:
            request_param_name = name
        elif parameter.annotation is str:
            string_names.add(name)
        else:
            raise TypeError(f"the route {path} has an unsupported parameter: {name}")
    if string_names != set(list_parameters(path)):
        raise TypeError(f"the route {path} must take each parameter of its path, as a str")
    return Route(endpoint, request_param_name, tuple(resolvers))
