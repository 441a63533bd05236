"""The `overlay` network driver: a container's addresses, veth pairs and load-balanced VIPs."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from ipaddress import ip_address, ip_network

import structlog
from msgspec import UNSET
from msgspec.structs import replace

from engine.networks.addresses import claim_addresses
from engine.networks.core.link_names import OVERLAY_BRIDGE, derive_endpoint_mac, parse_mac
from engine.networks.default_gateway import DefaultGateways
from engine.networks.driver import DriverRules, NetworkDriver
from engine.networks.link import build_link_spec
from engine.networks.ports.network import LinkSpec
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from engine.networks.sandbox import INGRESS_SANDBOX
from engine.overlay.addresses import (
    AddressMissing,
    StaticMacUnsupported,
    release_addresses,
    reserve_addresses,
    wait_for_release,
)
from engine.overlay.balance import rebuild_balancer, remove_balancer
from engine.overlay.connections import stop_counting_host
from engine.overlay.env import OverlayEnv
from engine.overlay.filters import list_tunnel_ports
from engine.overlay.flows import delete_flows_to_endpoints
from engine.overlay.gateway import close_gateway
from engine.overlay.ingress import close_ingress
from engine.overlay.namespace import (
    adopt_namespace,
    close_unused_namespaces,
    open_namespace,
    remove_stale_namespaces,
)
from engine.overlay.path_mtu import apply_route_mtu
from skep.api.errors import SkepError
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings

log = structlog.get_logger(__name__)


class OverlayDriver(NetworkDriver):
    """Connects containers to overlay networks, which the managers define (see `networks.py`)."""

    has_host_end = True
    needs_gwbridge = True

    def __init__(self, env: OverlayEnv) -> None:
        self._env = env

    def reserve(
        self, container_id: str, names: Sequence[str], requested: Mapping[str, EndpointSettings]
    ) -> AbstractAsyncContextManager[Mapping[str, EndpointSettings]]:
        """Request addresses from the managers, except for tasks, which already have theirs."""
        return reserve_addresses(self._env, container_id, names, requested)

    def assign_addresses(
        self, network: NetworkRecord, requested: EndpointSettings
    ) -> EndpointSettings:
        """Return the endpoint's settings with its reserved addresses and the MAC derived from them.

        Errors:  AddressMissing, StaticMacUnsupported, AddressTaken.
        """
        store = self._env.store
        ipam = requested.IPAMConfig or EndpointIPAMConfig()
        if network.is_ingress and not self._env.links.has_ipv6():
            # Managers assign addresses of both families on the ingress network.
            ipam = replace(ipam, IPv6Address=UNSET)
        addresses = [address for address in (ipam.IPv4Address, ipam.IPv6Address) if address]
        if not addresses:
            raise AddressMissing(network.name)
        mac = derive_endpoint_mac(addresses)
        if requested.MacAddress and parse_mac(requested.MacAddress) != mac:
            raise StaticMacUnsupported(network.name)
        settings = claim_addresses(
            store, network, replace(requested, IPAMConfig=ipam), only_static=True
        )
        # An overlay network has no external route, so its gateway address is unused.
        return replace(
            settings, IPAMConfig=requested.IPAMConfig, MacAddress=mac, Gateway="", IPv6Gateway=""
        )

    def link_spec(
        self, network: NetworkRecord, endpoint: EndpointRecord, default_gateways: DefaultGateways
    ) -> LinkSpec:
        """Return the spec of the veth pair between the container and the network's bridge."""
        return dataclasses.replace(
            build_link_spec(network, endpoint, default_gateways),
            bridge=OVERLAY_BRIDGE,
            bridge_namespace=self._env.namespaces.path(network.id),
            onlink_subnets=_find_onlink_subnets(network, endpoint),
        )

    async def join(self, network: NetworkRecord) -> None:
        """Create the network's namespace, and add the new endpoint to its source filter."""
        await open_namespace(self._env, network)

    async def sync_sandbox(self, sandbox: SandboxRecord) -> None:
        """Set up load balancing for the services on all of the sandbox's networks."""
        await apply_route_mtu(self._env, sandbox)
        await rebuild_balancer(self._env, sandbox)
        if self._env.state.gateway is not None:
            await self._env.state.gateway.steer(sandbox.container_id)

    def leave(self, sandbox: SandboxRecord) -> None:
        """Release the sandbox's addresses and discard its load-balancing state."""
        release_addresses(self._env, sandbox.container_id, sandbox.endpoints)
        remove_balancer(self._env, sandbox.container_id)
        if self._env.state.gateway is not None:
            self._env.state.gateway.forget(sandbox.container_id)

    async def after_leave(
        self, sandbox: SandboxRecord, endpoints: Sequence[EndpointRecord]
    ) -> None:
        """Close the namespace of each network that no longer has containers on this node."""
        if self._env.store.sandbox(sandbox.container_id) is not None:
            # The sandbox was disconnected from a network, but still exists.
            release_addresses(self._env, sandbox.container_id, endpoints)
        async with AsyncExitStack() as steps:
            steps.push_async_callback(close_unused_namespaces, self._env, endpoints)
            await delete_flows_to_endpoints(self._env, endpoints)

    async def wait_for_release(
        self, container_id: str, teardown: asyncio.Future[None] | None
    ) -> None:
        """Wait until the managers have released the addresses that a container no longer uses."""
        await wait_for_release(self._env, container_id, teardown)

    async def restore(self, sandboxes: Sequence[SandboxRecord]) -> DriverRules:
        """Adopt the networks' existing namespaces, create missing ones, remove unused ones."""
        self._env.state.restored_container_ids |= {sandbox.container_id for sandbox in sandboxes}
        used_network_ids = {
            endpoint.network_id for record in sandboxes for endpoint in record.endpoints
        }
        for network in self._env.store.all():
            if network.overlay is None or network.id not in used_network_ids:
                continue
            try:
                if not await adopt_namespace(self._env, network):
                    await open_namespace(self._env, network)
            except SkepError as error:
                log.warning("network.overlay_lost", network=network.name, error=error.message)
        await remove_stale_namespaces(self._env)
        return DriverRules(tunnel_ports=frozenset(list_tunnel_ports(self._env)))

    async def repair_link(
        self, sandbox: SandboxRecord, network: NetworkRecord, endpoint: EndpointRecord
    ) -> bool:
        """Recreate the endpoint's veth pair if it is missing; return whether it was recreated."""
        if not await self._env.namespaces.exists(network.id):
            await open_namespace(self._env, network)  # `restore` could not open it
        if endpoint.link in await self._env.namespaces.list_bridge_ports(network.id):
            return False
        spec = self.link_spec(network, endpoint, {})
        await self._env.links.remove_link(sandbox.container_id, spec)
        await self._env.links.attach(sandbox.container_id, spec)
        await apply_route_mtu(self._env, sandbox)
        return True

    async def shut_down(self) -> None:
        """Stop publishing services' ports on this node."""
        await close_gateway(self._env)
        if self._env.store.sandbox(INGRESS_SANDBOX) is not None:
            await stop_counting_host(self._env)
            await close_ingress(self._env)


def _find_onlink_subnets(network: NetworkRecord, endpoint: EndpointRecord) -> tuple[str, ...]:
    """Return the subnets in which the endpoint has no address; these need on-link routes."""
    addresses = [ip_address(address) for address in endpoint.addresses]
    subnets = [ip_network(subnet.subnet) for subnet in network.subnets]
    return tuple(
        str(subnet)
        for subnet in subnets
        if any(address.version == subnet.version for address in addresses)
        and not any(address in subnet for address in addresses)
    )
