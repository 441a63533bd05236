"""Bridge networks: a bridge on the host that connects containers, and its firewall rules."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from contextlib import AsyncExitStack
from ipaddress import ip_network

import structlog

from api.errors import Forbidden
from api.types.networks import EndpointSettings, NetworkCreateRequest
from engine.core.networks.firewall import NetworkRules
from engine.core.networks.link_names import is_host_link, mac_from
from engine.core.networks.network_options import NetworkOptions, parse_options
from engine.core.networks.port_isolation import ISOLATED_GROUP
from engine.networks.addresses import claim_addresses, with_mac
from engine.networks.client_routes import has_other_link, masqueraded_clients
from engine.networks.default_gateway import Gateways, gateways
from engine.networks.dns_names import GWBRIDGE
from engine.networks.driver import FirewallPart, NetworkDriver
from engine.networks.env import NetworksEnv
from engine.networks.forwarding import enable_ip_forwarding
from engine.networks.link import bridge_link
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from engine.networks.sandbox import HOST
from engine.ports.flows import FlowKind, TrackedFlows
from engine.ports.network import BridgeSpec, LinkSpec

log = structlog.get_logger(__name__)


class BridgeTaken(Forbidden):
    """Another network has a bridge of this name."""

    def __init__(self, bridge: str, network: str) -> None:
        super().__init__(
            f"cannot create network ({bridge}): conflicts with network {network}: "
            "networks have same bridge name"
        )


class BridgeDriver(NetworkDriver):
    """Serves bridge networks."""

    has_host_end = True

    def __init__(self, env: NetworksEnv, flows: TrackedFlows) -> None:
        self._env = env
        self._flows = flows

    def options(self, wanted: NetworkCreateRequest, network_id: str) -> NetworkOptions:
        """Return the complete options. Errors: InvalidArgument, OptionMissing, BridgeTaken."""
        found = parse_options(
            "bridge",
            wanted.Options or {},
            network_id,
            self._env.settings.current.mtu,
            internal=wanted.Internal,
        )
        for other in self._env.store.all():
            if other.bridge == found.bridge:
                raise BridgeTaken(found.bridge, other.name)
        return found

    async def prepare(self, network: NetworkRecord) -> NetworkRecord:
        """Create the bridge, and permit its traffic."""
        async with AsyncExitStack() as undo:
            undo.push_async_callback(self._env.links.remove_bridge, bridge_spec(network))
            await self._env.links.ensure_bridge(bridge_spec(network))
            undo.push_async_callback(self._env.firewall.remove_network, network_rules(network))
            await self._env.firewall.add_network(network_rules(network))
            await enable_ip_forwarding(self._env, ipv6=network.ipv6)
            undo.pop_all()
        return network

    async def remove(self, network: NetworkRecord) -> None:
        """Remove the bridge and its rules."""
        async with AsyncExitStack() as steps:
            steps.push_async_callback(self._env.firewall.remove_network, network_rules(network))
            await self._env.links.remove_bridge(bridge_spec(network))

    def address(self, network: NetworkRecord, asked: EndpointSettings) -> EndpointSettings:
        """Return an endpoint with addresses of the network's subnets."""
        return with_mac(claim_addresses(self._env.store, network, asked))

    def link(self, network: NetworkRecord, endpoint: EndpointRecord, chosen: Gateways) -> LinkSpec:
        """Return the link to the bridge."""
        order = bridge_link(network, endpoint, chosen)
        if network.icc or not self._env.firewall.isolates_ports:
            return order
        return dataclasses.replace(order, is_isolated=False, group=ISOLATED_GROUP)

    async def join(self, network: NetworkRecord) -> None:
        """Let the firewall isolate the ports of a network that keeps its containers apart."""
        if not network.icc:
            await self._env.firewall.isolate_ports()

    async def sync_sandbox(self, sandbox: SandboxRecord) -> None:
        """Let the sandbox's answers reach outside clients from the subnets of its networks."""
        # The route to a container must exist before the container sends anything.
        if any(endpoint.network_name == GWBRIDGE for endpoint in sandbox.endpoints):
            await narrow_gwbridge_routes(self._env)
        if len(sandbox.endpoints) > 1 and has_other_link(self._env, sandbox):
            await self._env.firewall.masquerade_clients(masqueraded_clients(self._env))

    async def after_leave(
        self, sandbox: SandboxRecord, endpoints: Sequence[EndpointRecord]
    ) -> None:
        """Undo `sync_sandbox`, and delete flows to published UDP ports: addresses get reused."""
        if self._env.firewall.isolates_ports and not _has_isolated_ports(self._env):
            await self._env.firewall.end_isolation()
        await self.sync_sandbox(sandbox)
        addresses = [address for each in endpoints for address in each.addresses]
        if not addresses or all(each.protocol != "udp" for each in sandbox.publications):
            return
        failed = await self._flows.delete([HOST], addresses, FlowKind.DATAGRAMS)
        for error in failed.values():
            log.warning("network.flows_remain", place=HOST, error=error.message)

    async def restore(self, kept: Sequence[SandboxRecord]) -> FirewallPart:
        """Create missing bridges, and remove links without a sandbox."""
        bridges = [network for network in self._env.store.all() if network.bridge]
        await enable_ip_forwarding(self._env, ipv6=any(each.ipv6 for each in bridges))
        for network in bridges:
            await self._env.links.ensure_bridge(bridge_spec(network))
        if _has_isolated_ports(self._env):
            await self._env.firewall.isolate_ports()
        await narrow_gwbridge_routes(self._env)
        await self._env.firewall.masquerade_clients(masqueraded_clients(self._env))
        ours = {endpoint.link for record in kept for endpoint in record.endpoints}
        for network in bridges:
            for name in await self._env.links.bridge_ports(network.bridge) - ours:
                # Users and other engines may have connected interfaces of their own.
                if is_host_link(name):
                    await self._env.links.detach(name)
                    log.info("network.link_removed", link=name)
        return FirewallPart([network_rules(each) for each in bridges])

    async def repair_link(
        self, sandbox: SandboxRecord, network: NetworkRecord, endpoint: EndpointRecord
    ) -> bool:
        """Connect the host's end of a link again, or create a new link."""
        is_intact = endpoint.link in await self._env.links.bridge_ports(network.bridge)
        # An earlier daemon may have isolated the port in another way.
        if is_intact and network.icc:
            return False
        pairs = [(self._env.store.get(each.network_id), each) for each in sandbox.endpoints]
        order = self.link(network, endpoint, gateways(pairs))
        if not await self._env.links.adopt(order):
            await self._env.links.attach(sandbox.container_id, order)
        return not is_intact

    async def shut_down(self) -> None:
        """Remove our bridges' rules from other programs' chains."""
        for network in self._env.store.all():
            if network.bridge:
                await self._env.firewall.remove_network(network_rules(network))


def _has_isolated_ports(env: NetworksEnv) -> bool:
    """Return whether any sandbox is on a network that keeps its containers apart."""
    return any(
        not network.icc and env.store.sandboxes_on(network.id) for network in env.store.all()
    )


async def narrow_gwbridge_routes(env: NetworksEnv) -> None:
    """Route only the containers' addresses to `docker_gwbridge`. Errors: Internal."""
    network = env.store.find(GWBRIDGE)
    if network is None or not network.bridge:
        return
    addresses = [
        endpoint.settings.IPAddress
        for sandbox in env.store.sandboxes_on(network.id)
        for endpoint in sandbox.endpoints
        if endpoint.network_id == network.id and endpoint.settings.IPAddress
    ]
    await env.links.narrow_routes(bridge_spec(network), addresses)


async def widen_gwbridge_routes(env: NetworksEnv) -> None:
    """Route the whole subnet to `docker_gwbridge` again. Errors: Internal.

    The next daemon may be of an earlier release, which adds no routes for its containers.
    """
    network = env.store.find(GWBRIDGE)
    if network is not None and network.bridge:
        await env.links.narrow_routes(bridge_spec(network), ())


def bridge_spec(network: NetworkRecord) -> BridgeSpec:
    """Return the bridge, with the gateways as its addresses if these belong to the host."""
    others = {*network.isolated, *([4] if network.inhibit_ipv4 else [])}
    addresses = tuple(
        f"{each.gateway}/{ip_network(each.subnet).prefixlen}"
        for each in network.subnets
        if each.gateway and ip_network(each.subnet).version not in others
    )
    mac = mac_from(bytes.fromhex(network.id[:8]))
    return BridgeSpec(name=network.bridge, mac=mac, addresses=addresses, mtu=network.mtu)


def network_rules(network: NetworkRecord) -> NetworkRules:
    """Return the network's part of the firewall."""
    return NetworkRules(
        bridge=network.bridge,
        subnets=tuple(each.subnet for each in network.subnets),
        is_masqueraded=network.masquerade,
        is_internal=network.internal,
        may_talk_inside=network.icc,
        routed=tuple(network.routed),
        unprotected=tuple(network.unprotected),
        isolated=tuple(network.isolated),
    )
