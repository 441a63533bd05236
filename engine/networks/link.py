"""Links of endpoints, in the form for the kernel."""

from __future__ import annotations

from engine.core.runtime.sysctls import endpoint_sysctls
from engine.networks.default_gateway import Gateways
from engine.networks.record import EndpointRecord, NetworkRecord
from engine.ports.network import LinkSpec


def bridge_link(network: NetworkRecord, endpoint: EndpointRecord, chosen: Gateways) -> LinkSpec:
    """Return the link to a network's bridge, with the default routes that `chosen` gives it."""
    settings = endpoint.settings
    addresses, gateways = [], []
    if settings.IPAddress:
        addresses.append(f"{settings.IPAddress}/{settings.IPPrefixLen}")
        gateways.append(settings.Gateway if _is_chosen(chosen, 4, endpoint) else "")
    if settings.GlobalIPv6Address:
        addresses.append(f"{settings.GlobalIPv6Address}/{settings.GlobalIPv6PrefixLen}")
        gateways.append(settings.IPv6Gateway if _is_chosen(chosen, 6, endpoint) else "")
    return LinkSpec(
        host_name=endpoint.link,
        bridge=network.bridge,
        name=endpoint.name,
        mac=settings.MacAddress,
        mtu=network.mtu,
        addresses=tuple(addresses),
        gateways=tuple(each for each in gateways if each),
        is_isolated=not network.icc,
        sysctls=endpoint_sysctls(settings.DriverOpts or {}, endpoint.name),
    )


def _is_chosen(chosen: Gateways, family: int, endpoint: EndpointRecord) -> bool:
    return family in chosen and chosen[family][1].network_id == endpoint.network_id
