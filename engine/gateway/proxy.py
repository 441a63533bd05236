"""The interface to a node's HTTP proxy."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Protocol

from engine.gateway.core.route import ProxyRoute
from skep.api.types.monitoring.traffic import TaskTraffic
from skep.api.types.networking.gateway import GatewayReport, HostCertificate


class Proxy(Protocol):
    """A proxy process in the gateway's sandbox. It outlives the daemon.

    It serves host names on ports 80 and 443 of every address; the sandbox's firewall decides which
    clients reach them.
    """

    async def start(self, namespace_path: str) -> None:
        """Adopt the running proxy with its routes, or start one; restart it if it dies or hangs.

        Errors:  Unsupported if the binary is missing or too old; Internal.
        """

    async def apply(
        self, changes: Mapping[str, ProxyRoute | None], *, replace_all: bool = False
    ) -> None:
        """Add or update routes by key; None removes a route.

        With `replace_all`, routes that are not in `changes` are removed as well. New requests use
        the new routes once this returns. A route that cannot be served is listed in the report's
        `problem` and does not affect other routes.

        Errors:  Internal.
        """

    def get_route_port(self, key: str) -> int:
        """Return a route's port, which is fixed for the route's lifetime; 0 if it has none."""
        ...

    def list_certificates(self, service_id: str) -> list[HostCertificate]:
        """Return the certificates of a service's routes."""
        ...

    async def list_draining_tasks(self) -> frozenset[str]:
        """Return the tasks that were removed from their routes but have in-flight requests."""
        ...

    async def report(self) -> GatewayReport:
        """Return any problems, and cumulative request counts for rollouts and autoscaling."""
        ...

    async def take_traffic(self) -> tuple[TaskTraffic, ...]:
        """Return the requests that have finished since the previous call, by service and task."""
        ...

    async def abort_connections(self, addresses: Collection[str]) -> None:
        """Abort all connections to these tasks, with their requests and WebSockets."""

    async def detach(self) -> None:
        """Stop watching the proxy, and leave it running."""

    async def stop(self) -> None:
        """Stop the proxy and remove its files, including files that an earlier daemon left."""
