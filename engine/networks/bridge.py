"""The `bridge` network driver: a Linux bridge that connects containers, and its firewall rules."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack
from ipaddress import ip_network

import structlog

from engine.networks.addresses import claim_addresses, with_mac
from engine.networks.core.firewall import MasqueradedClients, NetworkRules
from engine.networks.core.link_names import is_host_link, mac_from_bytes
from engine.networks.core.network_options import NetworkOptions, parse_options
from engine.networks.core.port_isolation import ISOLATED_GROUP
from engine.networks.default_gateway import (
    DefaultGateways,
    choose_gateways,
    select_port_mapping_endpoint,
)
from engine.networks.dns_names import GWBRIDGE
from engine.networks.driver import DriverRules, NetworkDriver
from engine.networks.env import NetworksEnv
from engine.networks.link import build_link_spec
from engine.networks.ports.flows import FlowKind
from engine.networks.ports.network import BridgeSpec, LinkSpec
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from engine.networks.sandbox import GATEWAY_SANDBOX, HOST_NETNS
from skep.api.addresses import get_ip_version
from skep.api.errors import Forbidden
from skep.api.types.networks import EndpointSettings, NetworkCreateRequest

log = structlog.get_logger(__name__)


class BridgeNameInUse(Forbidden):
    """Another network has a bridge with this name."""

    def __init__(self, bridge: str, network: str) -> None:
        super().__init__(
            f"cannot create network ({bridge}): conflicts with network {network}: "
            "networks have same bridge name"
        )


class BridgeDriver(NetworkDriver):
    """The network driver `bridge`."""

    has_host_end = True

    def __init__(self, env: NetworksEnv) -> None:
        self._env = env

    def resolve_options(self, request: NetworkCreateRequest, network_id: str) -> NetworkOptions:
        """Return the options of a new network, including defaults.

        Errors:  InvalidArgument, UnsupportedNetworkOption, BridgeNameInUse.
        """
        options = parse_options(
            "bridge",
            request.Options or {},
            network_id,
            self._env.settings.current.mtu,
            internal=request.Internal,
        )
        for other in self._env.store.all():
            if other.bridge == options.bridge:
                raise BridgeNameInUse(options.bridge, other.name)
        return options

    async def prepare(self, network: NetworkRecord) -> NetworkRecord:
        """Create the bridge and add its firewall rules."""
        spec, rules = build_bridge_spec(network), build_network_rules(network)
        async with AsyncExitStack() as undo:
            undo.push_async_callback(self._env.links.remove_bridge, spec)
            await self._env.links.ensure_bridge(spec)
            undo.push_async_callback(self._env.firewall.remove_network, rules)
            await self._env.firewall.add_network(rules)
            await enable_ip_forwarding(self._env, ipv6=network.ipv6)
            undo.pop_all()
        return network

    async def remove(self, network: NetworkRecord) -> None:
        """Remove the bridge and its rules."""
        try:
            await self._env.links.remove_bridge(build_bridge_spec(network))
        finally:
            await self._env.firewall.remove_network(build_network_rules(network))

    def assign_addresses(
        self, network: NetworkRecord, requested: EndpointSettings
    ) -> EndpointSettings:
        """Allocate the endpoint's IP addresses from the network's subnets, and set its MAC."""
        return with_mac(claim_addresses(self._env.store, network, requested))

    def link_spec(
        self, network: NetworkRecord, endpoint: EndpointRecord, default_gateways: DefaultGateways
    ) -> LinkSpec:
        """Return the spec of the veth pair that connects the endpoint to the bridge."""
        spec = build_link_spec(network, endpoint, default_gateways)
        if network.icc or not self._env.firewall.isolates_ports:
            return spec
        return dataclasses.replace(spec, is_isolated=False, group=ISOLATED_GROUP)

    async def join(self, network: NetworkRecord) -> None:
        """Enable port isolation in the firewall if the network has `enable_icc=false`."""
        if not network.icc:
            await self._env.firewall.isolate_ports()

    async def sync_sandbox(self, sandbox: SandboxRecord) -> None:
        """Update the routes and masquerading rules that let replies reach external clients."""
        # The route to a container must exist before the container sends anything.
        if any(endpoint.network_name == GWBRIDGE for endpoint in sandbox.endpoints):
            await narrow_gwbridge_routes(self._env)
        if len(sandbox.endpoints) > 1 and has_non_bridge_network(self._env, sandbox):
            await self._env.firewall.masquerade_clients(find_masqueraded_clients(self._env))

    async def after_leave(
        self, sandbox: SandboxRecord, endpoints: Sequence[EndpointRecord]
    ) -> None:
        """Undo `sync_sandbox` and delete the conntrack entries of published UDP ports.

        Stale entries would deliver packets to the next container that gets the same address.
        """
        if self._env.firewall.isolates_ports and not _has_isolated_ports(self._env):
            await self._env.firewall.remove_port_isolation()
        await self.sync_sandbox(sandbox)
        addresses = [address for endpoint in endpoints for address in endpoint.addresses]
        if not addresses or all(mapping.protocol != "udp" for mapping in sandbox.port_mappings):
            return
        errors = await self._env.flows.delete([HOST_NETNS], addresses, FlowKind.DATAGRAMS)
        for error in errors.values():
            log.warning("network.flows_remain", place=HOST_NETNS, error=error.message)

    async def restore(self, sandboxes: Sequence[SandboxRecord]) -> DriverRules:
        """Create missing bridges, and remove veths that belong to no sandbox."""
        bridges = [network for network in self._env.store.all() if network.bridge]
        await enable_ip_forwarding(self._env, ipv6=any(bridge.ipv6 for bridge in bridges))
        for network in bridges:
            await self._env.links.ensure_bridge(build_bridge_spec(network))
        if _has_isolated_ports(self._env):
            await self._env.firewall.isolate_ports()
        await narrow_gwbridge_routes(self._env)
        await self._env.firewall.masquerade_clients(find_masqueraded_clients(self._env))
        known_links = {endpoint.link for record in sandboxes for endpoint in record.endpoints}
        for network in bridges:
            for name in await self._env.links.list_bridge_ports(network.bridge) - known_links:
                # Delete only our veths: users and other engines may have attached interfaces too.
                if is_host_link(name):
                    await self._env.links.delete_host_link(name)
                    log.info("network.link_removed", link=name)
        return DriverRules([build_network_rules(bridge) for bridge in bridges])

    async def repair_link(
        self, sandbox: SandboxRecord, network: NetworkRecord, endpoint: EndpointRecord
    ) -> bool:
        """Reattach the veth's host end to its bridge, or recreate the veth pair."""
        is_intact = endpoint.link in await self._env.links.list_bridge_ports(network.bridge)
        # With `enable_icc=false`, reapply the port settings even if the link is intact: an earlier
        # daemon may have used a different isolation method.
        if is_intact and network.icc:
            return False
        pairs = [
            (self._env.store.get(endpoint.network_id), endpoint) for endpoint in sandbox.endpoints
        ]
        spec = self.link_spec(network, endpoint, choose_gateways(pairs))
        if not await self._env.links.adopt(spec):
            await self._env.links.attach(sandbox.container_id, spec)
        return not is_intact

    async def shut_down(self) -> None:
        """Remove the accept rules for our bridges from other programs' chains."""
        for network in self._env.store.all():
            if network.bridge:
                await self._env.firewall.remove_network(build_network_rules(network))


def _has_isolated_ports(env: NetworksEnv) -> bool:
    """Return whether any sandbox is on a network with `enable_icc=false`."""
    return any(
        not network.icc and env.store.list_attached_sandboxes(network.id)
        for network in env.store.unfiltered.all()
    )


async def narrow_gwbridge_routes(env: NetworksEnv) -> None:
    """Replace the subnet route to `docker_gwbridge` with a /32 route for each container.

    Errors:  Internal.
    """
    network = env.store.find(GWBRIDGE)
    if network is None or not network.bridge:
        return
    addresses = [
        endpoint.settings.IPAddress
        for sandbox in env.store.list_attached_sandboxes(network.id)
        for endpoint in sandbox.endpoints
        if endpoint.network_id == network.id and endpoint.settings.IPAddress
    ]
    await env.links.set_host_routes(build_bridge_spec(network), addresses)


async def widen_gwbridge_routes(env: NetworksEnv) -> None:
    """Route the whole subnet to `docker_gwbridge` again. Errors: Internal.

    The next daemon to start may be an older release that adds no per-container routes.
    """
    network = env.store.find(GWBRIDGE)
    if network is not None and network.bridge:
        await env.links.set_host_routes(build_bridge_spec(network), ())


def build_bridge_spec(network: NetworkRecord) -> BridgeSpec:
    """Return the spec of the network's bridge, with the gateway addresses that the host owns."""
    excluded_versions = {*network.isolated, *([4] if network.inhibit_ipv4 else [])}
    addresses = tuple(
        f"{subnet.gateway}/{ip_network(subnet.subnet).prefixlen}"
        for subnet in network.subnets
        if subnet.gateway and ip_network(subnet.subnet).version not in excluded_versions
    )
    # Swarm network ids are not hexadecimal, so use their raw bytes as the seed.
    seed = network.id.encode() if network.is_instance else bytes.fromhex(network.id[:8])
    mac = mac_from_bytes(seed)
    return BridgeSpec(name=network.bridge, mac=mac, addresses=addresses, mtu=network.mtu)


def build_network_rules(network: NetworkRecord) -> NetworkRules:
    """Return the firewall rules of a network."""
    return NetworkRules(
        bridge=network.bridge,
        subnets=tuple(subnet.subnet for subnet in network.subnets),
        is_masqueraded=network.masquerade,
        is_internal=network.internal,
        allows_icc=network.icc,
        routed=tuple(network.routed),
        unprotected=tuple(network.unprotected),
        isolated=tuple(network.isolated),
    )


async def enable_ip_forwarding(env: NetworksEnv, *, ipv6: bool) -> None:
    """Enable IP forwarding, unless `ip-forward` is off, and block routing between host networks.

    If the engine's firewall rules are disabled, routing is not blocked, as with Docker.

    Errors:  Internal.
    """
    settings = env.settings.current
    if not settings.ip_forward:
        return
    if settings.ip_forward_no_drop:
        await env.firewall.allow_routing()
    else:
        for version in settings.firewall_families & {4, 6 if ipv6 else 4}:
            if not await env.links.is_forwarding(version):
                await _block_routing(env, version)
    await env.links.enable_forwarding(ipv6=ipv6)


async def _block_routing(env: NetworksEnv, version: int) -> None:
    own_bridges = {network.bridge for network in env.store.unfiltered.all()}
    await env.firewall.block_routing(version, await env.links.list_virtual_uplinks() - own_bridges)
    log.info(
        "network.router_closed",
        version=version,
        reason="forwarding was off: what passes between the host's networks is dropped, "
        "unless ip-forward-no-drop is set",
    )


# Keep published ports reachable for external clients whose IP overlaps a container subnet.
#
# Two routes could misdirect the reply to such a client:
#
# - A container has on-link routes for the subnets of its overlay, macvlan and ipvlan networks. The
#   host therefore masquerades clients from these subnets.
# - The host routes the subnet of `docker_gwbridge` to that bridge. This route is therefore replaced
#   with /32 routes for the addresses in use (see `narrow_gwbridge_routes`).


def find_masqueraded_clients(env: NetworksEnv) -> set[MasqueradedClients]:
    """Return the client subnets that must be masqueraded, for each container."""
    return {
        clients
        for sandbox in env.store.all_sandboxes()
        for clients in _find_overlapping_clients(env, sandbox)
    }


def has_non_bridge_network(env: NetworksEnv, sandbox: SandboxRecord) -> bool:
    """Return whether a sandbox is on a non-bridge network, or on a removed network."""
    networks = (env.store.find(endpoint.network_id) for endpoint in sandbox.endpoints)
    return any(network is None or not network.bridge for network in networks)


def _find_overlapping_clients(
    env: NetworksEnv, sandbox: SandboxRecord
) -> Iterator[MasqueradedClients]:
    pairs = [
        (network, endpoint)
        for endpoint in sandbox.endpoints
        if (network := env.store.find(endpoint.network_id)) is not None
    ]
    is_http_gateway = sandbox.container_id == GATEWAY_SANDBOX
    has_published_ports = sandbox.port_mappings or any(network.is_ingress for network, _ in pairs)
    if not has_published_ports and not is_http_gateway:
        return
    target = select_port_mapping_endpoint(choose_gateways(pairs)).settings
    addresses = {4: target.IPAddress, 6: target.GlobalIPv6Address}
    for network, endpoint in pairs:
        # The HTTP gateway uses source-based routing, so only its own addresses can collide.
        subnets = (
            endpoint.addresses if is_http_gateway else [subnet.subnet for subnet in network.subnets]
        )
        for subnet in () if network.bridge else subnets:
            # Earlier releases stored subnets with an IPv6 zone ID, which nftables cannot parse.
            if "%" not in subnet and (address := addresses[get_ip_version(subnet)]):
                yield MasqueradedClients(address, subnet)
