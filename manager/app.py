"""The manager's FastAPI application: the routers of all features, behind the middleware."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from fastapi import APIRouter, FastAPI, Request
from fastapi.middleware import Middleware

from manager.access import routes as access_routes
from manager.access.logins import routes as logins
from manager.access.oidc import routes as providers
from manager.access.store import build_request_env
from manager.api_port import routes as api_port
from manager.api_port.ports import ApiPortEnv
from manager.autoscale import routes as autoscalers
from manager.ca.issue import CaEnv
from manager.data.backups import routes as volume_backups
from manager.data.cluster import routes as cluster_backups
from manager.data.listing import routes as volume_listing
from manager.data.moves import routes as volume_moves
from manager.data.operations import routes as volume_operations
from manager.data.operations.queries import DataEnv
from manager.data.restores import routes as volume_restores
from manager.diagnostics import routes as diagnostics
from manager.gateway import routes as gateway
from manager.gateway_logs import routes as gateway_logs
from manager.identity import routes as identity
from manager.images.cleanup import routes as images
from manager.logs import kept_routes as kept_logs
from manager.logs import routes as logs
from manager.logs.read import LogsEnv
from manager.monitoring import routes as health
from manager.monitoring.env import MonitoringEnv
from manager.monitoring.events import routes as events
from manager.monitoring.overview import routes as overview
from manager.monitoring.stats import routes as stats
from manager.monitoring.summaries import routes as summaries
from manager.networks import routes as networks
from manager.nodes import routes as nodes
from manager.orchestrator.claims import routes as claims
from manager.rollouts import routes as rollouts
from manager.runs import routes as runs
from manager.runs.operations import RunsEnv
from manager.secrets import routes as secrets_and_configs
from manager.server.app import create_app
from manager.services import routes as services
from manager.services.revisions import retry_rollout
from manager.stacks import routes as stacks
from manager.stacks.builds import BuildPlanEnv
from manager.swarm import routes as swarm
from manager.tasks import routes as tasks
from manager.trust import routes as trust
from manager.volumes import routes as volumes
from manager.wireguard import routes as wireguard
from skep.api.access.control import AccessControl
from skep.api.access.failures import FailureLimiter
from skep.api.http.bodies import EncodedJsonResponse
from skep.api.http.openapi import Document, describe, serve_document
from skep.api.http.openapi_document import build_document

router = APIRouter()

# FastAPI tries the routes in order, so the busiest come first.
ROUTERS = (
    services.direct_router,
    services.router,
    tasks.router,
    health.router,
    secrets_and_configs.router,
    nodes.router,
    networks.router,
    swarm.router,
    access_routes.router,
    api_port.router,
    autoscalers.router,
    claims.router,
    diagnostics.router,
    events.router,
    gateway.router,
    identity.router,
    images.router,
    logins.router,
    logs.router,
    gateway_logs.router,
    kept_logs.router,
    overview.router,
    providers.router,
    rollouts.router,
    runs.router,
    stacks.router,
    stats.router,
    summaries.router,
    trust.router,
    volume_backups.router,
    cluster_backups.router,
    volume_moves.router,
    volume_operations.router,
    volume_restores.router,
    volume_listing.router,
    volumes.router,
    wireguard.router,
    router,
)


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
