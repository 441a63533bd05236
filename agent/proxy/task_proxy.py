"""Forward exec, logs and similar requests for other nodes' containers to the local manager.

A deploy's build for another node takes the same way. The manager finds the node, and reaches it
through a tunnel: see `manager.tunnel`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from starlette.requests import Request
from starlette.types import ASGIApp, Receive, Scope, Send

from agent.proxy.manager_proxy import ManagerProxyEnv, relay_to_manager
from agent.swarm.core.swarm_status import is_control_available
from engine.containers.env import ContainersEnv
from skep.api.access.operation import Operation, Transfer
from skep.api.access.table import find_operation
from skep.api.errors import AmbiguousPrefix, NoSuchContainer
from skep.api.http.principals import TUNNELLED_KEY
from skep.api.http.query import get_arguments
from skep.api.types.deploys.stack_builds import BUILD_PATH

_PREFIXES = ("/containers/", "/exec/", BUILD_PATH)


class TaskProxy:
    """ASGI middleware for tunnelled operations. Local containers and execs take precedence."""

    def __init__(
        self,
        app: ASGIApp,
        env: ManagerProxyEnv,
        containers: ContainersEnv,
        get_node_id: Callable[[], str],
    ) -> None:
        self._get_node_id = get_node_id
        self._app = app
        self._env = env
        self._containers = containers

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Serve one request."""
        if (operation := self._find_remote_operation(scope)) is None:
            return self._app(scope, receive, send)
        return self._relay(operation, Request(scope, receive, send), send)

    async def _relay(self, operation: Operation, request: Request, send: Send) -> None:
        may_hijack = operation.transfer is Transfer.HIJACK
        response = await relay_to_manager(self._env, request, may_hijack=may_hijack)
        await response(request.scope, request.receive, send)

    def _find_remote_operation(self, scope: Scope) -> Operation | None:
        if not scope["path"].startswith(_PREFIXES) or TUNNELLED_KEY in scope["state"]:
            return None
        match = find_operation(scope["method"], scope["path"])
        if match is None or not match[0].is_tunnelled:
            return None
        if scope["path"] == BUILD_PATH:
            node_id = get_arguments(scope).text("node")
            return None if node_id in ("", self._get_node_id()) else match[0]
        if self._is_local(scope["path"], match[1]):
            return None
        return match[0] if is_control_available(self._env.status()) else None

    def _is_local(self, path: str, ref: str) -> bool:
        if path.startswith("/exec/"):
            return self._containers.tracker.find_exec(ref) is not None
        if self._containers.tracker.recent_exits.find(ref) is not None:
            return True
        try:
            self._containers.store.resolve(ref)
        except (NoSuchContainer, AmbiguousPrefix) as error:
            return isinstance(error, AmbiguousPrefix)
        return True
