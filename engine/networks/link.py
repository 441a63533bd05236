"""Build the `LinkSpec` that describes the network interface of an endpoint."""

from __future__ import annotations

from engine.networks.default_gateway import DefaultGateways
from engine.networks.ports.network import LinkSpec
from engine.networks.record import EndpointRecord, NetworkRecord
from engine.runtime.core.sysctls import endpoint_sysctls
from skep.api.addresses import parse_ip
from skep.api.types.networks import EndpointIPAMConfig


def build_link_spec(
    network: NetworkRecord, endpoint: EndpointRecord, default_gateways: DefaultGateways
) -> LinkSpec:
    """Return the spec of an endpoint's veth pair, with any default routes that it provides."""
    settings = endpoint.settings
    default_families = {
        family
        for family, (_, gateway_endpoint) in default_gateways.items()
        if gateway_endpoint.network_id == endpoint.network_id
    }
    addresses, gateways = [], []
    if settings.IPAddress:
        addresses.append(f"{settings.IPAddress}/{settings.IPPrefixLen}")
        gateways.append(settings.Gateway if 4 in default_families else "")
    if settings.GlobalIPv6Address:
        addresses.append(f"{settings.GlobalIPv6Address}/{settings.GlobalIPv6PrefixLen}")
        gateways.append(settings.IPv6Gateway if 6 in default_families else "")
    # Earlier releases stored any text here, so invalid entries are skipped.
    link_local = (settings.IPAMConfig or EndpointIPAMConfig()).LinkLocalIPs or ()
    addresses += dict.fromkeys(filter(None, map(to_link_local_cidr, link_local)))
    return LinkSpec(
        host_name=endpoint.link,
        bridge=network.bridge,
        name=endpoint.name,
        mac=settings.MacAddress,
        mtu=network.mtu,
        addresses=tuple(addresses),
        gateways=tuple(gateway for gateway in gateways if gateway),
        is_isolated=not network.icc,
        sysctls=endpoint_sysctls(settings.DriverOpts or {}, endpoint.name),
    )


def to_link_local_cidr(text: str) -> str:
    """Return a link-local address with its prefix length; "" for any other text."""
    try:
        address = parse_ip(text)
    except ValueError:
        return ""
    return f"{address}/{16 if address.version == 4 else 64}" if address.is_link_local else ""
