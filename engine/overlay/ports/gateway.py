"""The interface to the node's HTTP gateway."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Protocol

from skep.api.types.monitoring.traffic import TaskTraffic
from skep.api.types.networking.gateway import GatewayReport, HostCertificate
from skep.api.types.networking.overlay import OverlayUpdate


class NodeGateway(Protocol):
    """Runs the reverse proxy that routes HTTP requests to services on overlay networks.

    `report` returns the failures that occurred while updates were applied.
    """

    async def adopt(self) -> None:
        """Supervise the proxy that an earlier daemon left running, and keep its routes."""

    async def prepare(self, update: OverlayUpdate) -> None:
        """Apply the latency-sensitive part of an update, before the overlay networks apply it."""

    async def apply(self, update: OverlayUpdate) -> None:
        """Apply an update after the overlay networks have applied it."""

    async def refresh_routes(self, network_id: str, service_ids: Iterable[str]) -> None:
        """Update routes after this node, rather than a manager, changed their usable backends."""

    async def abort_connections(self, network_id: str, addresses: Collection[str]) -> None:
        """Abort the proxy's connections to these tasks, with their requests and WebSockets."""

    async def repair(self) -> None:
        """Retry failed steps whose backoff has expired. Call this every few seconds."""

    async def steer(self, container_id: str) -> None:
        """Redirect a sandbox's HTTP connections to the gateway. Errors: Internal."""

    def forget(self, container_id: str) -> None:
        """Drop the state of a sandbox that is being removed."""

    def map_host_ports(self) -> dict[int, int]:
        """Return the gateway's port for each TCP port that the host redirects to it for IPv4."""
        ...

    def list_certificates(self, service_id: str) -> list[HostCertificate]:
        """Return the certificates that the proxy has for a service."""
        ...

    async def list_draining_tasks(self) -> frozenset[str]:
        """Return the tasks removed from their routes that still have in-flight requests."""
        ...

    async def report(self) -> GatewayReport | None:
        """Return request counts and problems; None while this node needs no gateway."""
        ...

    async def take_traffic(self) -> tuple[TaskTraffic, ...]:
        """Return the requests that have finished since the previous call, by service and task."""
        ...

    async def diagnose(self) -> list[str]:
        """Describe each problem, including drift in the nftables state. Errors: Internal."""
        ...

    async def detach(self) -> None:
        """Leave the proxy running for the next daemon."""

    async def close(self) -> None:
        """Remove the routes, the proxy and its sandbox. Errors: Internal."""
