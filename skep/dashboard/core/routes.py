"""Choose the handler of a request by its method and path."""

from __future__ import annotations

from enum import Enum, auto
from typing import Final

from skep.api.errors import NotFound

ROOT: Final = "/dashboard/"
API_PREFIX: Final = "/dashboard/api"


class Route(Enum):
    """A handler that a server of the dashboard provides."""

    REDIRECT = auto()
    FILE = auto()
    SESSION_INSPECT = auto()
    LOGIN = auto()
    PROVIDER_LOGIN = auto()
    LOGOUT = auto()
    API = auto()

    @property
    def is_public(self) -> bool:
        """Whether other sites may link to the route. All other routes need `check_same_origin`."""
        return self in (Route.REDIRECT, Route.FILE)


_SESSION_ROUTES: Final = {
    ("GET", "/dashboard/session"): Route.SESSION_INSPECT,
    ("POST", "/dashboard/session"): Route.LOGIN,
    ("DELETE", "/dashboard/session"): Route.LOGOUT,
    ("POST", "/dashboard/session/provider"): Route.PROVIDER_LOGIN,
}


def find_route(method: str, path: str) -> Route:
    """Return the route of a request. `path` has no query. Errors: NotFound."""
    if path.startswith(f"{API_PREFIX}/"):
        return Route.API
    if route := _SESSION_ROUTES.get((method, path)):
        return route
    if method in ("GET", "HEAD"):
        if path in ("/", "/dashboard"):
            return Route.REDIRECT
        if path.startswith(ROOT):
            return Route.FILE
    raise NotFound("page not found")
