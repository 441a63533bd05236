"""Addresses of endpoints, from the subnets of their network."""

from __future__ import annotations

from msgspec.structs import replace

from api.addresses import Subnet
from api.types.networks import EndpointIPAMConfig, EndpointSettings
from engine.core.networks.link_names import mac_from, mac_of, parse_mac
from engine.networks.record import ROUTERS, NetworkRecord
from engine.networks.store import NetworkStore


def claim_addresses(
    store: NetworkStore,
    network: NetworkRecord,
    asked: EndpointSettings,
    *,
    only_asked: bool = False,
) -> EndpointSettings:
    """Return an endpoint with an address in each family of its network, and the gateways.

    With `only_asked` families without a requested address get none.
    Errors:  AddressTaken, AddressOutside, SubnetFull; nothing is claimed then.
    """
    wishes = asked.IPAMConfig or EndpointIPAMConfig()
    settings = asked
    try:
        for record, subnet in zip(network.subnets, store.subnets(network.id), strict=True):
            wish = wishes.IPv4Address if subnet.version == 4 else wishes.IPv6Address
            has_one = settings.IPAddress if subnet.version == 4 else settings.GlobalIPv6Address
            if has_one or (wish and not subnet.may_hold(wish)) or (only_asked and not wish):
                continue
            address = subnet.claim(wish) if wish else subnet.allocate()
            router = record.auxiliary.get(ROUTERS[subnet.version]) if network.bridge else None
            settings = _with_address(settings, subnet, address, router or record.gateway)
    except BaseException:
        release_addresses(store, network.id, settings)
        raise
    return settings


def release_addresses(store: NetworkStore, network_id: str, settings: EndpointSettings) -> None:
    """Release an endpoint's addresses, if they are in use."""
    for subnet in store.subnets(network_id):
        if address := address_in(subnet, settings):
            subnet.release(address)


def address_in(subnet: Subnet, settings: EndpointSettings) -> str:
    """Return an endpoint's address in a subnet, "" for none."""
    address = settings.IPAddress if subnet.version == 4 else settings.GlobalIPv6Address
    return address if address and subnet.holds(address) else ""


def with_mac(settings: EndpointSettings) -> EndpointSettings:
    """Return an endpoint with its requested MAC address, or one derived from its IP address."""
    if settings.MacAddress:
        mac = parse_mac(settings.MacAddress)
    elif settings.IPAddress:
        mac = mac_of(settings.IPAddress)
    else:
        mac = mac_from(bytes.fromhex(settings.EndpointID[:8]))
    return replace(settings, MacAddress=mac)


def _with_address(
    settings: EndpointSettings, subnet: Subnet, address: str, gateway: str
) -> EndpointSettings:
    length = subnet.network.prefixlen
    if subnet.version == 4:
        return replace(settings, IPAddress=address, IPPrefixLen=length, Gateway=gateway)
    return replace(
        settings, GlobalIPv6Address=address, GlobalIPv6PrefixLen=length, IPv6Gateway=gateway
    )
