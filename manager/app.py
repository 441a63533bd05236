"""The manager's FastAPI application: the routers of all features, behind the middleware."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from fastapi import APIRouter, FastAPI, Request
from fastapi.middleware import Middleware

from manager.access.store import build_request_env
from manager.api_port.ports import ApiPortEnv
from manager.ca.issue import CaEnv
from manager.data.operations.queries import DataEnv
from manager.features import FEATURES
from manager.logs.read import LogsEnv
from manager.monitoring import routes as health
from manager.monitoring.env import MonitoringEnv
from manager.networks import routes as networks
from manager.nodes import routes as nodes
from manager.runs.operations import RunsEnv
from manager.secrets import routes as secrets
from manager.server.app import create_app
from manager.services import routes as services
from manager.services.revisions import retry_rollout
from manager.stacks.builds import BuildPlanEnv
from manager.swarm import routes as swarm
from manager.tasks import routes as tasks
from skep.api.access.control import AccessControl
from skep.api.access.failures import FailureLimiter
from skep.api.http.bodies import EncodedJsonResponse
from skep.api.http.openapi import Document, describe, serve_document
from skep.api.http.openapi_document import build_document

router = APIRouter()

# FastAPI tries the routes in order, so the busiest come first.
_BUSIEST = (
    services.direct_router,
    services.router,
    tasks.router,
    health.router,
    secrets.router,
    nodes.router,
    networks.router,
    swarm.router,
)
_ALL = [router for feature in FEATURES for router in feature.routers]
ROUTERS = (*_BUSIEST, *(one for one in _ALL if all(one is not busy for busy in _BUSIEST)), router)


@dataclass(frozen=True, kw_only=True)
class AppEnv(ApiPortEnv, BuildPlanEnv, CaEnv, DataEnv, LogsEnv, MonitoringEnv, RunsEnv):
    """The combined environment of all features. Each route declares only the part it needs."""


def create_manager_app(
    env: AppEnv, access: AccessControl, forwarders: Sequence[Middleware]
) -> FastAPI:
    """Return the application. The caller sets the state that only some routes need."""
    app = create_app(ROUTERS, access, forwarders)
    app.openapi = build_openapi  # type: ignore[method-assign] # as FastAPI's docs recommend
    app.state.cluster_env = env
    app.state.build_request_env = build_request_env
    app.state.retry_rollout = retry_rollout
    app.state.login_failures = FailureLimiter()
    return app


def list_routes() -> list[Any]:
    """Return the routes of all routers."""
    return [route for router in ROUTERS for route in router.routes]


def build_openapi() -> Document:
    """Return the OpenAPI document of the manager's routes."""
    return build_document(list_routes())


@router.get("/openapi.json", openapi_extra=describe(Document))
async def get_openapi(request: Request) -> EncodedJsonResponse:
    """Return this document."""
    return await serve_document(request, build_openapi)
