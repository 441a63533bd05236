"""Choose the network that provides a container's default gateway."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct

from engine.networks.record import EndpointRecord, NetworkRecord
from skep.api.types.networks import EndpointSettings

NetworkEndpoint = tuple[NetworkRecord, EndpointRecord]
# Maps an IP version (4 or 6) to the endpoint that provides its default route, if there is one.
DefaultGateways = Mapping[int, NetworkEndpoint]


def sort_by_priority(pairs: Sequence[NetworkEndpoint]) -> list[NetworkEndpoint]:
    """Sort endpoints: internal networks last, then by descending GwPriority, then by name."""

    def sort_key(pair: NetworkEndpoint) -> tuple[bool, int, str]:
        network, endpoint = pair
        return network.internal, -endpoint.settings.GwPriority, network.name

    return sorted(pairs, key=sort_key)


def choose_gateways(pairs: Sequence[NetworkEndpoint]) -> DefaultGateways:
    """Choose the endpoint that provides the default route for each IP version."""
    selected: dict[int, NetworkEndpoint] = {}
    for network, endpoint in sort_by_priority(pairs):
        if network.internal:
            continue
        if endpoint.settings.Gateway:
            selected.setdefault(4, (network, endpoint))
        if endpoint.settings.IPv6Gateway:
            selected.setdefault(6, (network, endpoint))
    return selected


def has_default_route(endpoint: EndpointRecord) -> bool:
    """Return whether an endpoint has a gateway, or a /0 route from its plugin."""
    routes = endpoint.join.routes if endpoint.join else ()
    has_gateway = endpoint.settings.Gateway or endpoint.settings.IPv6Gateway
    return bool(has_gateway) or any(subnet.endswith("/0") for subnet, _ in routes)


class PortMappingEndpoint(Struct, frozen=True):
    """The container addresses that published ports forward to, and the network's NAT options.

    `host_ip` is the network's default binding address, or "" if it has none. `routed` lists the IP
    versions (4, 6) whose traffic is routed without NAT.
    """

    settings: EndpointSettings = EndpointSettings()
    host_ip: str = ""
    routed: tuple[int, ...] = ()


def select_port_mapping_endpoint(default_gateways: DefaultGateways) -> PortMappingEndpoint:
    """Return the container addresses that published ports forward to.

    Only bridge networks publish ports. On other networks, clients use the container's own address.
    """
    settings, host_ip, routed = EndpointSettings(), "", []
    for family, (network, endpoint) in sorted(default_gateways.items(), reverse=True):
        if not network.bridge:
            continue
        host_ip = network.host_ip
        routed += [family] if family in network.routed else []
        settings = EndpointSettings(
            EndpointID=endpoint.settings.EndpointID,
            IPAddress=(endpoint.settings if family == 4 else settings).IPAddress,
            GlobalIPv6Address=(endpoint.settings if family == 6 else settings).GlobalIPv6Address,
        )
    return PortMappingEndpoint(settings, host_ip, tuple(routed))
