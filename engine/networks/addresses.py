"""Allocate the IP and MAC addresses of endpoints."""

from __future__ import annotations

from msgspec.structs import replace

from engine.networks.core.link_names import mac_from_bytes, mac_from_ipv4, parse_mac
from engine.networks.record import GATEWAY_AUX_NAMES, NetworkRecord
from engine.networks.store import NetworkStore
from skep.api.addresses import Subnet
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings


def claim_addresses(
    store: NetworkStore,
    network: NetworkRecord,
    requested: EndpointSettings,
    *,
    only_static: bool = False,
) -> EndpointSettings:
    """Allocate an address and set the gateway for each IP family of the network.

    Returns the updated settings. With `only_static`, only static addresses are claimed.
    Errors:  AddressTaken, AddressOutside, SubnetFull; no address stays claimed on error.
    """
    ipam = requested.IPAMConfig or EndpointIPAMConfig()
    settings = requested
    try:
        for record, subnet in zip(network.subnets, store.subnets(network.id), strict=True):
            static_ip = ipam.IPv4Address if subnet.version == 4 else ipam.IPv6Address
            assigned = settings.IPAddress if subnet.version == 4 else settings.GlobalIPv6Address
            if (
                assigned
                or (static_ip and not subnet.is_assignable(static_ip))
                or (only_static and not static_ip)
            ):
                continue
            address = subnet.claim(static_ip) if static_ip else subnet.allocate()
            gateway_override = (
                record.auxiliary.get(GATEWAY_AUX_NAMES[subnet.version]) if network.bridge else None
            )
            settings = _with_address(settings, subnet, address, gateway_override or record.gateway)
    except BaseException:
        release_addresses(store, network.id, settings)
        raise
    return settings


def release_addresses(store: NetworkStore, network_id: str, settings: EndpointSettings) -> None:
    """Release an endpoint's addresses, if they are in use."""
    for subnet in store.subnets(network_id):
        if address := find_address_in_subnet(subnet, settings):
            subnet.release(address)


def find_address_in_subnet(subnet: Subnet, settings: EndpointSettings) -> str:
    """Return the endpoint's address in `subnet`, or "" if it has none there."""
    address = settings.IPAddress if subnet.version == 4 else settings.GlobalIPv6Address
    return address if address and subnet.contains(address) else ""


def with_mac(settings: EndpointSettings) -> EndpointSettings:
    """Return an endpoint with its requested MAC address, or one derived from its IP address."""
    if settings.MacAddress:
        mac = parse_mac(settings.MacAddress)
    elif settings.IPAddress:
        mac = mac_from_ipv4(settings.IPAddress)
    else:
        mac = mac_from_bytes(bytes.fromhex(settings.EndpointID[:8]))
    return replace(settings, MacAddress=mac)


def _with_address(
    settings: EndpointSettings, subnet: Subnet, address: str, gateway: str
) -> EndpointSettings:
    prefix_length = subnet.network.prefixlen
    if subnet.version == 4:
        return replace(settings, IPAddress=address, IPPrefixLen=prefix_length, Gateway=gateway)
    return replace(
        settings, GlobalIPv6Address=address, GlobalIPv6PrefixLen=prefix_length, IPv6Gateway=gateway
    )
