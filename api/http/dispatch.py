"""Dispatch requests faster than FastAPI does, by analyzing each route once.

For each request, FastAPI tries the route patterns in turn and runs its general dependency solver.
This module looks routes up in a `RouteIndex`, and calls only the dependencies that a route
declares. All other routes and requests fall back to FastAPI.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from inspect import iscoroutinefunction
from typing import Any, get_type_hints

from fastapi.dependencies.models import Dependant
from fastapi.routing import RouteContext
from starlette.convertors import PathConvertor, StringConvertor
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import compile_path
from starlette.types import ASGIApp, Receive, Scope, Send

from api.access.route_index import RouteIndex, get_prefix

DependencyResolver = Callable[[Request], Awaitable[Any]]


@dataclass(frozen=True, slots=True)
class Route:
    """A route whose arguments are path parameters, or dependencies that take only the request."""

    endpoint: Callable[..., Awaitable[Response]]
    request_param_name: str | None
    resolvers: tuple[tuple[str, DependencyResolver], ...]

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

    def __init__(self, contexts: Iterable[RouteContext], fallback: ASGIApp) -> None:
        self._fallback = fallback
        self._routes = RouteIndex[Route]()
        for context in contexts:
            route = _to_simple_route(context)
            if route is None or context.path is None or "{" in get_prefix(context.path):
                continue
            for method in context.methods or ():
                self._routes.add(method, context.path, route)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        match = self._routes.find(scope["method"], scope["path"])
        if match is None:
            await self._fallback(scope, receive, send)
            return
        route, arguments = match
        scope["path_params"] = arguments
        await route.serve(dict(arguments), scope, receive, send)


def _to_simple_route(context: RouteContext) -> Route | None:
    """Return the route if it needs only path arguments and simple dependencies, else None."""
    endpoint, path = context.endpoint, context.path
    if endpoint is None or path is None or not _returns_response(endpoint):
        return None
    _, _, convertors = compile_path(path)
    if any(
        type(convertor) not in {StringConvertor, PathConvertor} for convertor in convertors.values()
    ):
        return None
    dependant: Dependant | None = getattr(context, "dependant", None)
    if dependant is None:  # a plain Starlette route
        return None if convertors else Route(endpoint, "request", ())
    resolvers = [
        (dependency.name or "", _to_resolver(dependency)) for dependency in dependant.dependencies
    ]
    supported = tuple((name, resolve) for name, resolve in resolvers if resolve is not None)
    names = {
        parameter.name
        for parameter in dependant.path_params
        if parameter.field_info.annotation is str
    }
    if (
        not _has_only_supported_params(dependant)
        or names != {*convertors}
        or len(supported) < len(resolvers)
    ):
        return None
    return Route(endpoint, dependant.request_param_name, supported)


def _returns_response(endpoint: Callable[..., Any]) -> bool:
    """Return whether an endpoint is a coroutine function that returns a response, not a value."""
    if not iscoroutinefunction(endpoint):
        return False
    return_type = get_type_hints(endpoint).get("return")
    return isinstance(return_type, type) and issubclass(return_type, Response)


def _to_resolver(dependant: Dependant) -> DependencyResolver | None:
    """Return the dependency's coroutine function if its only parameter is the request."""
    call = dependant.call
    is_plain = not (dependant.dependencies or dependant.path_params)
    if (
        not (is_plain and _has_only_supported_params(dependant))
        or dependant.request_param_name != "request"
        or not iscoroutinefunction(call)
    ):
        return None
    return call


def _has_only_supported_params(dependant: Dependant) -> bool:
    return not (
        dependant.query_params
        or dependant.header_params
        or dependant.cookie_params
        or dependant.body_params
        or dependant.websocket_param_name
        or dependant.http_connection_param_name
        or dependant.response_param_name
        or dependant.background_tasks_param_name
        or dependant.security_scopes_param_name
    )
