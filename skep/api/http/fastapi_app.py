"""The application of a manager, whose routes are FastAPI's. The daemon never imports it."""

from __future__ import annotations

from fastapi import APIRouter
from fastapi.exceptions import RequestValidationError
from fastapi.middleware.asyncexitstack import AsyncExitStackMiddleware
from starlette.types import Receive, Scope, Send

from skep.api.access.control import AccessControl
from skep.api.errors import InvalidArgument
from skep.api.http.app import Api
from skep.api.http.routing import RouteSpec


class FastApiApp(Api):
    """An `Api` on which FastAPI's router serves the routes that `Dispatcher` cannot."""

    def __init__(self, access: AccessControl) -> None:
        super().__init__(access)
        self._router = APIRouter(redirect_slashes=False)
        self._router_app = AsyncExitStackMiddleware(self._router)

    def add_complex_route(self, route: RouteSpec) -> None:
        """Leave a route to FastAPI."""
        self._router.add_api_route(route.path, route.endpoint, methods=list(route.methods))

    async def serve_unmatched(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a request by FastAPI's router."""
        try:
            await self._router_app(scope, receive, send)
        except RequestValidationError as error:
            first = error.errors()[0]
            location = ".".join(map(str, first["loc"]))
            raise InvalidArgument(f"invalid {location}: {first['msg']}") from error
