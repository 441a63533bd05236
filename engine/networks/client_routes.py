"""Keep published ports reachable for external clients whose IP overlaps a container subnet.

Two routes could misdirect the reply to such a client:

- A container has on-link routes for the subnets of its overlay, macvlan and ipvlan networks. The
  host therefore masquerades clients from these subnets.
- The host routes the subnet of `docker_gwbridge` to that bridge. This route is therefore replaced
  with /32 routes for the addresses in use (see `narrow_gwbridge_routes`).
"""

from __future__ import annotations

from collections.abc import Iterator

from engine.core.networks.firewall import MasqueradedClients
from engine.networks.default_gateway import choose_gateways, select_port_mapping_endpoint
from engine.networks.env import NetworksEnv
from engine.networks.record import SandboxRecord
from engine.networks.sandbox import GATEWAY_SANDBOX
from skep.api.addresses import get_ip_version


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
