"""Apply overlay network state to the engine, and reserve addresses for its containers.

A target is a task that a service's load balancer forwards to. A retired target gets no new
connections, but keeps its established ones. Flows are conntrack entries.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Sequence

import structlog

from agent.host.core.addresses import Interface
from agent.overlay.mtu import diagnose_mtu
from agent.overlay.sync import OverlaySync
from engine.networks import swarm_scope
from engine.networks.record import SWARM, NetworkRecord
from engine.networks.sandbox import INGRESS_SANDBOX
from engine.overlay.connections import CountingState, count_connections, stop_counting_host
from engine.overlay.core.addressing import TunnelAddressing
from engine.overlay.encryption import is_rekeying_due, set_keys
from engine.overlay.env import OverlayEnv
from engine.overlay.flows import age_flows, delete_unanswered_flows, reset_zero_weight_connections
from engine.overlay.gateway import prepare_routes
from engine.overlay.ingress import close_ingress
from engine.overlay.namespace import list_overlay_networks
from engine.overlay.networks import put_overlay, remove_overlay
from engine.overlay.record import build_overlay_record
from engine.overlay.update import apply_update
from engine.ports.cluster import AssignedAddresses
from skep.api.addresses import overlaps
from skep.api.errors import NotFound, Unsupported
from skep.api.node_networks import is_node_local
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.deploys.connections import ConnectionCounts
from skep.api.types.networking.gateway import GatewayReport, HostCertificate
from skep.api.types.networking.overlay import NetworkUpdate, OverlayKey, OverlayUpdate

log = structlog.get_logger(__name__)

_DRIVER = "overlay"


class EngineOverlay:
    """Implements `OverlayDataPlane`.

    If `list_interfaces` is given, MTU and subnet conflicts with the host's interfaces are logged.
    """

    def __init__(
        self,
        env: OverlayEnv,
        list_interfaces: Callable[[], Awaitable[list[Interface]]] | None = None,
    ) -> None:
        self._env = env
        self._list_interfaces = list_interfaces
        self._counting_state = CountingState()
        self._lock = env.state.update_lock

    def network_ids(self) -> set[str]:
        """Return the ids of the swarm networks known to the engine."""
        return {network.id for network in self._env.store.all() if network.scope == SWARM}

    def has_restored_sandboxes(self) -> bool:
        """Return whether any live-restored sandbox is attached to an overlay network."""
        sandboxes = filter(
            None, map(self._env.store.sandbox, self._env.state.restored_container_ids)
        )
        return any(list_overlay_networks(self._env, sandbox) for sandbox in sandboxes)

    def attachments(self) -> set[tuple[str, str]]:
        """Return the (container id, network id) of each attachment of a standalone container.

        The result also includes task containers that were started before the daemon restarted.
        """
        store, preallocated = self._env.store, self._env.state.preallocated_ids
        network_ids = self.network_ids()
        return self._env.state.pending_grants | {
            (sandbox.container_id, endpoint.network_id)
            for sandbox in store.all_sandboxes()
            if sandbox.container_id not in preallocated
            for endpoint in sandbox.endpoints
            if endpoint.network_id in network_ids
        }

    async def put(self, network: ClusterNetwork, node_address: str) -> None:
        """Create or update a swarm network; ignore predefined networks. Errors: SkepError."""
        if network.DriverState.Name == _DRIVER:
            record = build_overlay_record(network, node_address)
            is_new = self._env.store.find(record.id) is None
            await put_overlay(self._env, record)
            if is_new and self._list_interfaces is not None:
                _log_host_conflicts(
                    record, await self._list_interfaces(), self._env.state.addressing
                )
        elif is_node_local(network.Spec):
            await swarm_scope.ensure_instance(self._env.networks, network)

    async def drop(self, network_id: str) -> bool:
        """Remove a network; return False if containers are still attached to it."""
        record = self._env.store.find(network_id)
        if self._env.store.lock(network_id).locked():  # a node-local network is being created
            return False
        if record is not None and record.is_instance:
            has_pending_attachment = any(
                id_ == network_id for _, id_ in self._env.state.pending_grants
            )
            return not has_pending_attachment and await swarm_scope.remove_instance(
                self._env.networks, record
            )
        if record is not None and record.is_ingress:
            await self._close_ingress(network_id)
        is_removed = await remove_overlay(self._env, network_id)
        if is_removed:
            self._env.store.dns.drop_restored(network_id)
        return is_removed

    async def _close_ingress(self, network_id: str) -> None:
        """Stop publishing ports, unless a newer ingress network has taken over."""
        async with self._lock:
            sandbox = self._env.store.sandbox(INGRESS_SANDBOX)
            if sandbox is None or any(
                endpoint.network_id == network_id for endpoint in sandbox.endpoints
            ):
                await stop_counting_host(self._env)
                await close_ingress(self._env)

    async def delete_unanswered_flows(self) -> None:
        """Delete TCP flows to unresponsive, recently retired targets and to zero-weight targets."""
        await delete_unanswered_flows(self._env)
        await reset_zero_weight_connections(self._env)

    async def age_flows(self) -> None:
        """Delete flows to targets that were already retired or removed at the previous call."""
        await age_flows(self._env)

    async def is_rekeying_due(self) -> bool:
        """Return whether this node's IPsec key has reached its packet limit."""
        return await is_rekeying_due(self._env)

    async def set_keys(self, keys: Sequence[OverlayKey]) -> None:
        """Replace the IPsec keys. Errors: Internal."""
        await set_keys(self._env, keys)

    async def count_connections(self, services: Collection[str]) -> ConnectionCounts | None:
        """Count the connections opened on this node to tasks of these services."""
        return await count_connections(self._env, self._counting_state, services)

    async def apply(self, update: NetworkUpdate, node_id: str) -> None:
        """Apply an update to a network that already exists in the engine."""
        async with self._lock:
            await apply_update(self._env, update, node_id)
            if update.network is not None:
                self._env.store.dns.drop_restored(update.network_id)

    async def prepare_routes(self, update: OverlayUpdate, node_id: str) -> None:
        """Apply the route changes that must reach the HTTP gateway before the network changes."""
        await prepare_routes(self._env, update, node_id)

    async def apply_routes(self, update: OverlayUpdate) -> None:
        """Apply the remaining route changes to the HTTP gateway, after the network changes."""
        if self._env.state.gateway is not None:
            await self._env.state.gateway.apply(update)

    def has_route(self, service_id: str) -> bool:
        """Return whether a service has an HTTP route on any network of this node."""
        return self._env.state.has_route(service_id)

    def list_certificates(self, service_id: str) -> list[HostCertificate]:
        """Return the HTTP gateway's certificates for a service."""
        gateway = self._env.state.gateway
        return [] if gateway is None else gateway.list_certificates(service_id)

    async def list_draining_tasks(self) -> frozenset[str]:
        """Return the ids of removed tasks that still serve requests from the HTTP gateway."""
        gateway = self._env.state.gateway
        return frozenset() if gateway is None else await gateway.list_draining_tasks()

    async def gateway_report(self) -> GatewayReport | None:
        """Return the gateway's request counts and problems; None if this node needs no gateway."""
        gateway = self._env.state.gateway
        return None if gateway is None else await gateway.report()

    async def repair_gateway(self) -> None:
        """Retry the gateway operations that have failed."""
        if self._env.state.gateway is not None:
            await self._env.state.gateway.repair()


def _log_host_conflicts(
    network: NetworkRecord, interfaces: Sequence[Interface], addressing: TunnelAddressing
) -> None:
    for problem in diagnose_mtu([network], interfaces, addressing):
        log.warning("overlay.mtu_too_large", reason=problem)
    addresses = [str(address) for interface in interfaces for address in interface.addresses]
    for subnet in network.subnets:
        if overlaps(subnet.subnet, addresses):
            reason = "it hides this machine's own network from containers: see `skep status`"
            log.warning(
                "overlay.subnet_overlaps", network=network.name, subnet=subnet.subnet, reason=reason
            )


class StaticAddressUnsupported(Unsupported):
    """The managers are too old to assign a static IP address."""

    def __init__(self) -> None:
        super().__init__(
            "the managers cannot assign a requested address: upgrade them, or request none"
        )


class ManagerAttachments:
    """Implements the engine's `Attachments` through the node's session."""

    def __init__(self, overlays: OverlaySync) -> None:
        self._overlays = overlays

    async def attach(
        self, container_id: str, network: str, names: Sequence[str], addresses: Sequence[str]
    ) -> AssignedAddresses | None:
        """Return a container's addresses on a network; None if the cluster has no such network."""
        try:
            attachment = await self._overlays.attach(container_id, network, names, addresses)
        except NotFound:
            return None
        ips = tuple(address.partition("/")[0] for address in attachment.addresses)
        # If the managers return no addresses, this node assigns them itself.
        if ips and not set(addresses) <= set(ips):
            raise StaticAddressUnsupported
        return AssignedAddresses(attachment.network.ID, ips)

    def release_unused(self, container_id: str) -> None:
        """Notify the overlay sync that a container left a network, so its address is released."""
        self._overlays.on_detached(container_id)

    async def wait_for_release(self, container_id: str | None) -> None:
        """Wait for the pending address releases of a container, or of all containers if None."""
        await self._overlays.wait_for_release(container_id)
