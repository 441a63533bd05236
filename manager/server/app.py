"""Create a FastAPI application that speaks the Docker Engine API."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from http import HTTPStatus
from typing import NoReturn

from fastapi import APIRouter, FastAPI, Request
from fastapi.exceptions import RequestValidationError
from fastapi.middleware import Middleware
from starlette.exceptions import HTTPException
from starlette.types import ASGIApp

from manager.overload.middleware import RequestLimit, RequestPacer
from manager.overload.monitor import LoadMonitor
from manager.raft.leadership import LeaderClient, Leadership
from manager.server.feature_gate import FeatureGate
from manager.server.leader_proxy import LeaderProxy
from manager.state.core.additions import FIELDS
from manager.state.objects.rollout import Rollout
from manager.state.replicated_store import ReplicatedStore
from skep.api.access.control import ALLOW_ALL, AccessControl, PageNotFound
from skep.api.errors import InvalidArgument, SkepError
from skep.api.http.access_middleware import AccessMiddleware
from skep.api.http.app import ApiMiddleware
from skep.api.http.authentication import AuthenticationGate


def create_app(
    routers: Iterable[APIRouter],
    access: AccessControl,
    forwarders: Sequence[Middleware] = (),
) -> FastAPI:
    """Return an application with API versioning, Docker-style error bodies and access control.

    `SkepError` has no exception handler, because it must propagate through the middleware: the
    audit log records it, and the leader proxy may retry. `ApiMiddleware` finally renders it.

    forwarders:  middleware that may send a request elsewhere, outermost first. It runs before the
                 access check, which is left to the process that serves the request.
    """
    app = FastAPI(
        openapi_url=None,  # our own route serves the OpenAPI document, so access control applies
        redirect_slashes=False,
        telemetry={"tracing": False, "metrics": False, "logs": False},
    )
    for router in routers:
        app.include_router(router)
    app.exception_handler(HTTPException)(_translate_http_exception)
    app.exception_handler(RequestValidationError)(_translate_validation_error)
    # The middleware that is added last runs first.
    app.add_middleware(AccessMiddleware, access)
    for middleware_class, args, kwargs in reversed(forwarders):
        app.add_middleware(middleware_class, *args, **kwargs)
    if access is not ALLOW_ALL:
        app.add_middleware(AuthenticationGate, access)
    app.add_middleware(ApiMiddleware)
    app.add_middleware(_route_lifespan, app.router)
    return app


def list_leader_middleware(
    leadership: Leadership, leader: LeaderClient, store: ReplicatedStore, load: LoadMonitor
) -> list[Middleware]:
    """Return the middleware that admits a request, and forwards it to the leader if necessary."""

    def has_rollout_history() -> bool:
        return store.view().schema >= FIELDS[Rollout]["history"]

    return [
        Middleware(RequestLimit, load),
        Middleware(FeatureGate, store, leadership),
        Middleware(LeaderProxy, leadership, leader, has_rollout_history),
        Middleware(RequestPacer, load),
    ]


def _route_lifespan(app: ASGIApp, router: ASGIApp) -> ASGIApp:
    """Let lifespan events (from `TestClient`) bypass the middleware, which expects requests."""
    return lambda scope, receive, send: (router if scope["type"] == "lifespan" else app)(
        scope, receive, send
    )


class _FrameworkError(SkepError):
    """Wraps an `HTTPException`, preserving its status code."""

    def __init__(self, error: HTTPException) -> None:
        super().__init__(str(error.detail))
        self.http = error.status_code  # type: ignore[misc] # this status varies by instance


async def _translate_http_exception(_: Request, error: HTTPException) -> NoReturn:
    if error.status_code in (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED):
        raise PageNotFound from error  # Docker responds with 404 in both cases
    raise _FrameworkError(error) from error


async def _translate_validation_error(_: Request, error: RequestValidationError) -> NoReturn:
    first = error.errors()[0]
    location = ".".join(map(str, first["loc"]))
    raise InvalidArgument(f"invalid {location}: {first['msg']}") from error
