"""Change a sandbox's ports and routes when its endpoints change."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from api.types.networks import EndpointSettings
from engine.core.networks.firewall import PortMapping, retarget
from engine.networks.default_gateway import NetworkEndpoint, choose_gateways, publish_target
from engine.networks.env import NetworksEnv
from engine.networks.open_sandbox import reserve_port_mappings
from engine.networks.publish import forward_ports, port_map
from engine.networks.record import EndpointRecord, SandboxRecord
from engine.ports.network import DefaultRoute


def with_endpoints(
    env: NetworksEnv, before: SandboxRecord, endpoints: list[EndpointRecord]
) -> SandboxRecord:
    """Return the sandbox with new endpoints, and its ports retargeted to the gateway endpoint.

    If this adds the first network that can publish ports, the host ports are reserved now. The
    caller must release ports that are in `before` but not in the result.
    Errors:  PublishingFailed.
    """
    default_gateways = choose_gateways(with_networks(env, endpoints))
    if before.port_mappings:
        mappings = _retarget_all(before.port_mappings, publish_target(default_gateways).settings)
    else:
        mappings = reserve_port_mappings(
            env, before.container_name, before.port_requests, default_gateways
        )
    return replace(
        before,
        endpoints=endpoints,
        port_mappings=mappings,
        ports=port_map(frozenset(before.exposed), mappings) if endpoints else {},
    )


def with_networks(env: NetworksEnv, endpoints: Sequence[EndpointRecord]) -> list[NetworkEndpoint]:
    """Pair each endpoint with its network. Errors: NoSuchNetwork."""
    return [(env.store.get(endpoint.network_id), endpoint) for endpoint in endpoints]


def default_routes(env: NetworksEnv, record: SandboxRecord) -> list[DefaultRoute]:
    """Return the default routes of a sandbox, IPv4 first."""
    default_gateways = choose_gateways(with_networks(env, record.endpoints))
    return [
        DefaultRoute(
            link=endpoint.name,
            gateway=endpoint.settings.Gateway if family == 4 else endpoint.settings.IPv6Gateway,
        )
        for family, (_, endpoint) in sorted(default_gateways.items())
    ]


async def apply_routes_and_ports(
    env: NetworksEnv, before: SandboxRecord, after: SandboxRecord
) -> None:
    """Apply the differences in default routes and published ports between two records."""
    routes = default_routes(env, after)
    if routes != default_routes(env, before):
        await env.links.set_default_routes(after.container_id, routes)
    if after.port_mappings != before.port_mappings:
        await env.firewall.unpublish(before.port_mappings)
        await env.firewall.publish(after.port_mappings)
        forward_ports(env, after.port_mappings)


def _retarget_all(mappings: Sequence[PortMapping], settings: EndpointSettings) -> list[PortMapping]:
    addresses = settings.IPAddress, settings.GlobalIPv6Address
    moved = [retarget(mapping, *addresses) for mapping in mappings]
    return [mapping for mapping in moved if mapping is not None]
