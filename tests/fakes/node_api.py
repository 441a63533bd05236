"""A daemon's HTTP application with an access policy, on an in-memory machine."""

from __future__ import annotations

import asyncio
from functools import cache, partial
from types import SimpleNamespace
from typing import Any, cast

import msgspec

from agent.access.targets import find_owner
from agent.networks import routes as node_networks
from agent.networks.operations import NodeNetworksEnv
from agent.swarm.core.swarm_status import SwarmStatus
from engine.routes import (
    containers,
    containers_files,
    containers_io,
    containers_stats,
    images,
    networks,
    system,
    volumes,
)
from engine.routes import exec as execs
from engine.system.env import ObjectCounts, SystemEnv
from manager.raft.leadership import ApiRequest
from manager.routing.local_call import serve_local
from skep.api.access.control import AccessControl
from skep.api.access.principal import Principal, PrincipalKind
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.http.app import Api
from skep.api.http.enforcer import PolicyEnforcer
from skep.api.types.auth.access import AccessPolicy, AccessScope, Entitlement, Grant, Quota
from tests.fakes.node import Daemon, Machine

STACK_LABEL = "com.docker.stack.namespace"

WEB = AccessScope(
    Name="web",
    Stacks=["web", "blog"],
    Ports=["8000-8099"],
    HostPaths=["/srv/web", "/etc/ssl/certs:ro"],
    Networks=["proxy"],
    Volumes=["assets"],
)
POLICY = AccessPolicy(
    Scopes=[WEB, AccessScope(Name="shop"), AccessScope(Name="batch", Quota=Quota(Tasks=2))],
    Grants=[
        Grant(User="unix:alice", Role="deployer", Scope="web"),
        Grant(User="unix:erin", Role="deployer", Scope="web", Entitlements=list(Entitlement)),
        Grant(User="unix:vera", Role="viewer", Scope="web"),
        Grant(User="unix:bob", Role="deployer", Scope="shop"),
        Grant(User="unix:quinn", Role="deployer", Scope="batch"),
        Grant(User="unix:carol", Role="deployer", Scope="*"),
    ],
)


class FakePolicySource:
    """A node's copy of a policy; `excluded_scopes` may not run on the node."""

    def __init__(self) -> None:
        self.policy = POLICY
        self.excluded_scopes: set[str] = set()

    def get_policy(self) -> AccessPolicy:
        return self.policy

    def may_run(self, scope: str) -> bool:
        return scope not in self.excluded_scopes

    async def wait_until_current(self) -> None:
        pass

    def find_credential(self, credential_id: str) -> None:
        return None


class NodeApi:
    """Sends requests as Unix users. Only the latest instance works, since they share one `Api`."""

    def __init__(self, daemon: Daemon) -> None:
        self.daemon = daemon
        self.env = env = daemon.env
        self.source = FakePolicySource()
        env.scopes.set_source(self.source)
        self.app, current = _build_app()
        current.containers, current.get_policy = env, self.source.get_policy
        state = self.app.state
        state.containers_env, state.volumes_env, state.images_env = env, env.volumes, env.images
        state.build_env = SimpleNamespace(containers=env, images=env.images)
        state.system_env = SystemEnv(
            settings=env.settings,
            events=env.events,
            clock=env.clock,
            host=cast("Any", None),
            version="",
            counts=ObjectCounts,
        )
        state.node_networks = NodeNetworksEnv(
            env.networks,
            daemon.overlay,
            SwarmStatus,
            _return_at_once,
            cast("Any", None),
            cast("Any", None),
            partial(asyncio.sleep, 0, []),
            guard=UNRESTRICTED,
        )

    @classmethod
    async def boot(cls, machine: Machine | None = None) -> NodeApi:
        daemon = Daemon(machine or Machine())
        await daemon.boot()
        return cls(daemon)

    async def request(self, user: str, route: str, body: object = None) -> tuple[int, Any]:
        """Return the status and the decoded body; for an error, its message."""
        method, target = route.split()
        path, _, query = target.partition("?")
        principal = Principal(
            PrincipalKind.UNIX_USER, f"{user}@node", 0 if user == "root" else 1000
        )
        content = b"" if body is None else msgspec.json.encode(body)
        headers = ((b"content-type", b"application/json"),)
        request = ApiRequest(
            method=method,
            path=path,
            query=query.encode(),
            headers=headers,
            body=content,
            principal=principal,
        )
        response = await serve_local(self.app, request)
        if path.endswith("/events"):
            return response.status, msgspec.json.Decoder().decode_lines(response.body)
        decoded = msgspec.json.decode(response.body) if response.body else None
        return response.status, decoded["message"] if response.status >= 400 else decoded

    async def call(self, user: str, route: str, body: object = None) -> Any:
        """Send a request that must succeed."""
        status, content = await self.request(user, route, body)
        assert status < 300, content
        return content

    async def refuse(self, user: str, route: str, body: object = None) -> str:
        """Send a request that the policy must refuse, and return the reason."""
        status, message = await self.request(user, route, body)
        assert status == 403, message
        return str(message)

    async def create(self, user: str, name: str, **fields: Any) -> str:
        """Create a container, and return its id."""
        route = f"POST /containers/create?name={name}"
        return str((await self.call(user, route, {"Image": "busybox", **fields}))["Id"])

    async def run(self, user: str, name: str, **fields: Any) -> str:
        """Create and start a container, and return its id."""
        container_id = await self.create(user, name, **fields)
        await self.call(user, f"POST /containers/{container_id}/start")
        return container_id

    async def refuse_container(self, user: str, name: str = "", **fields: Any) -> str:
        """Return the reason why the policy refuses a container."""
        route = f"POST /containers/create?name={name}"
        return await self.refuse(user, route, {"Image": "busybox", **fields})


@cache
def _build_app() -> tuple[Api, Any]:
    """Return the application, and the holder of its engine and policy. Building takes long."""
    current: Any = SimpleNamespace()
    app = Api(AccessControl(PolicyEnforcer(current, lambda request: find_owner(current, request))))
    for routes in (
        node_networks,
        containers,
        containers_files,
        containers_io,
        containers_stats,
        execs,
        images,
        networks,
        system,
        volumes,
    ):
        app.include_router(routes.router)
    return app, current


async def _return_at_once() -> None:
    return
