"""The manager's HTTP application over an in-memory cluster, called without a socket."""

from __future__ import annotations

from typing import Any

import msgspec
from fastapi import FastAPI
from fastapi.middleware import Middleware
from starlette.routing import BaseRoute

from manager.app import AppEnv, create_manager_app
from manager.overload.monitor import LoadMonitor
from manager.raft.leadership import ApiRequest
from manager.routing.local_call import serve_local
from manager.server.app import list_leader_middleware
from manager.state.replicated_store import ReplicatedStore
from skep.api.access.control import ALLOW_ALL, AccessControl
from skep.process.clock import SystemClock
from tests.fakes.leadership import FakeLeader, FakeLeadership
from tests.fakes.small_cluster import SmallCluster
from tests.fakes.tunnels import FakeTunnels

_JSON = ((b"content-type", b"application/json"),)
# FastAPI analyzes an application's routes in its first request, which takes longer than most tests.
_SHARED_ROUTES: list[BaseRoute] = []


def list_middleware(
    store: ReplicatedStore,
    leadership: FakeLeadership | None = None,
    leader: FakeLeader | None = None,
) -> list[Middleware]:
    """Return a manager's middleware; by default that of the leader."""
    load = LoadMonitor(SystemClock())
    return list_leader_middleware(
        leadership or FakeLeadership(), leader or FakeLeader(), store, load
    )


def create_test_app(
    env: AppEnv,
    leadership: FakeLeadership | None = None,
    leader: FakeLeader | None = None,
    access: AccessControl = ALLOW_ALL,
    *,
    shares_routes: bool = True,
) -> FastAPI:
    """Return a manager's application; by default that of the leader.

    Shared routes ignore the application's `dependency_overrides`.
    """
    app = create_manager_app(env, access, list_middleware(env.store, leadership, leader))
    app.state.open_stream = FakeTunnels().open
    if shares_routes:
        if not _SHARED_ROUTES:
            _SHARED_ROUTES.extend(app.routes)
        app.routes[:] = _SHARED_ROUTES
    return app


class ManagerApp:
    """Sends requests to the routes of a manager that is the leader."""

    def __init__(self, cluster: SmallCluster, *, shares_routes: bool = True) -> None:
        self.app = create_test_app(cluster.env, shares_routes=shares_routes)

    async def request(
        self, method: str, target: str, content: Any = None, **headers: str
    ) -> tuple[int, Any]:
        """Return status and decoded body (None where there is none)."""
        path, _, query = target.partition("?")
        body = b"" if content is None else msgspec.json.encode(content)
        extra_headers = (
            (name.replace("_", "-").encode(), text.encode()) for name, text in headers.items()
        )
        all_headers = (*(_JSON if body else ()), *extra_headers)
        request = ApiRequest(method, path, query.encode(), all_headers, body)
        response = await serve_local(self.app, request)
        return response.status, msgspec.json.decode(response.body) if response.body else None

    async def get(self, target: str) -> Any:
        """Return the decoded body of a GET request, which must succeed."""
        status, result = await self.request("GET", target)
        assert status == 200, result
        return result
