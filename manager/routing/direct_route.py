"""A FastAPI route class that skips the dependency solver, for the most frequent requests."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any

from fastapi import Request, Response
from fastapi.routing import APIRoute

from skep.api.http.dispatch import analyze_route


class DirectRoute(APIRoute):
    """Calls its endpoint directly, like the daemon's router. Decision 0081 has the measurements.

    The endpoint may take only the request, path parameters as strings, and dependencies that
    take only the request. FastAPI's own handler is used while the application overrides a
    dependency. Dependencies that are passed to `include_router` do not apply.
    """

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        """Return the request handler. Errors: TypeError if the route needs the solver."""
        if self.dependencies:
            raise TypeError(f"the route {self.path} must declare its dependencies as parameters")
        default_handler = super().get_route_handler()
        route = analyze_route(self.path, self.endpoint)

        async def handle(request: Request) -> Response:
            if request.app.dependency_overrides:
                return await default_handler(request)
            return await route.call(request)

        return handle
