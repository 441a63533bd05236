"""Change a sandbox's ports and routes when its endpoints change."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from engine.networks.core.firewall import PortMapping, retarget_mapping
from engine.networks.default_gateway import (
    NetworkEndpoint,
    choose_gateways,
    select_port_mapping_endpoint,
)
from engine.networks.env import NetworksEnv
from engine.networks.open_sandbox import reserve_port_mappings
from engine.networks.ports.network import DefaultRoute
from engine.networks.publish import build_port_map, forward_ports
from engine.networks.record import EndpointRecord, SandboxRecord
from engine.networks.udp_flows import delete_host_flows, select_udp_ports
from skep.api.types.networks import EndpointSettings


def update_endpoints(
    env: NetworksEnv, old_sandbox: SandboxRecord, endpoints: list[EndpointRecord]
) -> SandboxRecord:
    """Return a copy of the sandbox with these endpoints, and reserve host ports if needed.

    Existing port mappings are pointed at the endpoint with the default gateway. If this adds the
    first network that can publish ports, the host ports are reserved now. The caller must release
    ports that are in `old_sandbox` but not in the result.
    Errors:  PublishingFailed.
    """
    default_gateways = choose_gateways(pair_with_networks(env, endpoints))
    if old_sandbox.port_mappings:
        mappings = _retarget_mappings(
            old_sandbox.port_mappings, select_port_mapping_endpoint(default_gateways).settings
        )
    else:
        mappings = reserve_port_mappings(
            env, old_sandbox.container_name, old_sandbox.port_requests, default_gateways
        )
    return replace(
        old_sandbox,
        endpoints=endpoints,
        port_mappings=mappings,
        ports=build_port_map(frozenset(old_sandbox.exposed), mappings) if endpoints else {},
    )


def pair_with_networks(
    env: NetworksEnv, endpoints: Sequence[EndpointRecord]
) -> list[NetworkEndpoint]:
    """Pair each endpoint with its network. Errors: NoSuchNetwork."""
    return [(env.store.get(endpoint.network_id), endpoint) for endpoint in endpoints]


def compute_default_routes(env: NetworksEnv, record: SandboxRecord) -> list[DefaultRoute]:
    """Return the default routes of a sandbox, IPv4 first."""
    default_gateways = choose_gateways(pair_with_networks(env, record.endpoints))
    return [
        DefaultRoute(
            link=endpoint.name,
            gateway=endpoint.settings.Gateway if family == 4 else endpoint.settings.IPv6Gateway,
        )
        for family, (_, endpoint) in sorted(default_gateways.items())
    ]


async def apply_routes_and_ports(
    env: NetworksEnv, old_sandbox: SandboxRecord, new_sandbox: SandboxRecord
) -> None:
    """Apply the differences in default routes and published ports between two records."""
    routes = compute_default_routes(env, new_sandbox)
    if routes != compute_default_routes(env, old_sandbox):
        await env.links.set_default_routes(new_sandbox.container_id, routes)
    if new_sandbox.port_mappings != old_sandbox.port_mappings:
        await env.firewall.unpublish(old_sandbox.port_mappings)
        await env.firewall.publish(new_sandbox.port_mappings)
        forward_ports(env, new_sandbox.port_mappings)
        await delete_host_flows(env, select_udp_ports(new_sandbox.port_mappings))


def _retarget_mappings(
    mappings: Sequence[PortMapping], settings: EndpointSettings
) -> list[PortMapping]:
    addresses = settings.IPAddress, settings.GlobalIPv6Address
    updated = [retarget_mapping(mapping, *addresses) for mapping in mappings]
    return [mapping for mapping in updated if mapping is not None]
