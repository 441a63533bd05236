"""The manager's HTTP application over an in-memory cluster, called without a socket."""

from __future__ import annotations

from typing import Any

import msgspec

from manager.gateway import traefik_routes
from manager.monitoring.stats import routes as stats
from manager.monitoring.summaries import routes as summaries
from manager.nodes import routes as nodes
from manager.raft.leader_interface import ApiRequest
from manager.secrets import routes as secrets_and_configs
from manager.secrets import version_routes
from manager.server.app import ManagerHttpApi
from manager.server.local_call import serve_local
from manager.services import routes as services
from manager.stacks import routes as stacks
from manager.swarm import routes as swarm
from manager.tasks import routes as tasks
from skep.api.access.control import ALLOW_ALL
from tests.fakes.leadership import FakeLeader, FakeLeadership
from tests.fakes.small_cluster import SmallCluster

_JSON = ((b"content-type", b"application/json"),)


class ManagerApp:
    """Sends requests to the routes of a manager that is the leader."""

    def __init__(self, cluster: SmallCluster) -> None:
        self.app = ManagerHttpApi(FakeLeadership(), FakeLeader(), cluster.store, ALLOW_ALL)
        self.app.state.cluster_env = cluster.env
        for routes in (
            secrets_and_configs,
            version_routes,
            nodes,
            traefik_routes,
            services,
            stacks,
            stats,
            summaries,
            swarm,
            tasks,
        ):
            self.app.include_router(routes.router)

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
