"""The responses of network and IPAM plugins. Each function raises ValueError if invalid."""

from __future__ import annotations

import re
from typing import Final

from msgspec import Struct, field
from msgspec.structs import replace

from engine.core.networks.link_names import parse_mac
from engine.networks.record import EndpointRecord, JoinRecord
from skep.api.addresses import parse_cidr, parse_ip
from skep.api.errors import InvalidArgument
from skep.api.types.networks import EndpointSettings

ALL_ADDRESSES: Final = {4: "0.0.0.0/0", 6: "::/0"}
_INTERFACE_NAME: Final = re.compile(r"\w[\w.-]{0,14}", re.ASCII)


class PluginResponse(Struct, frozen=True):
    """Any response. IPAM plugins may report a failure as `Error`, in place of the usual `Err`."""

    Error: str = ""


class DriverCapabilities(PluginResponse, frozen=True):
    """The response to `GetCapabilities` of both protocols."""

    Scope: str = ""
    RequiresMACAddress: bool = False
    RequiresRequestReplay: bool = False


class AddressSpaces(PluginResponse, frozen=True):
    """The response to `GetDefaultAddressSpaces`."""

    LocalDefaultAddressSpace: str = ""


class PoolResponse(PluginResponse, frozen=True):
    """The response to `RequestPool`."""

    PoolID: str = ""
    Pool: str = ""
    Data: dict[str, str] = field(default_factory=dict)


class AddressResponse(PluginResponse, frozen=True):
    """The response to `RequestAddress`."""

    Address: str = ""


class _Interface(Struct, frozen=True):
    Address: str = ""
    AddressIPv6: str = ""
    MacAddress: str = ""


class EndpointResponse(PluginResponse, frozen=True):
    """The response to `CreateEndpoint`."""

    Interface: _Interface = _Interface()


class _InterfaceName(Struct, frozen=True):
    SrcName: str = ""
    DstPrefix: str = ""


class _StaticRoute(Struct, frozen=True):
    Destination: str = ""
    NextHop: str = ""


class EndpointJoinResponse(PluginResponse, frozen=True):
    """The response to `Join`."""

    InterfaceName: _InterfaceName = _InterfaceName()
    Gateway: str = ""
    GatewayIPv6: str = ""
    StaticRoutes: list[_StaticRoute] = field(default_factory=list)
    DisableGatewayService: bool = False


def parse_address(text: str, subnet: str, requested: str = "") -> tuple[str, int]:
    """Parse a CIDR address, which must be in `subnet` and must equal `requested` if given."""
    host, has_length, _ = text.partition("/")
    address = parse_ip(host)
    if not has_length or address not in parse_cidr(subnet):
        raise ValueError(f"{text!r} is not an address of {subnet} in CIDR form")
    if requested and address != parse_ip(requested):
        raise ValueError(f"got the address {address} in place of {requested}")
    return str(address), parse_cidr(text).prefixlen


def parse_pool(text: str, version: int) -> str:
    """Return a pool's subnet in canonical form."""
    parse_address(text, ALL_ADDRESSES[version])
    return str(parse_cidr(text))


def with_address(settings: EndpointSettings, address: str, length: int) -> EndpointSettings:
    """Return an endpoint with an address of either IP version."""
    if ":" in address:
        return replace(settings, GlobalIPv6Address=address, GlobalIPv6PrefixLen=length)
    return replace(settings, IPAddress=address, IPPrefixLen=length)


def apply_interface(settings: EndpointSettings, response: EndpointResponse) -> EndpointSettings:
    """Add the addresses that a network plugin chose; reject changes to assigned addresses."""
    interface = response.Interface
    for version, text, assigned in (
        (4, interface.Address, settings.IPAddress),
        (6, interface.AddressIPv6, settings.GlobalIPv6Address),
    ):
        if text:
            settings = with_address(
                settings, *parse_address(text, ALL_ADDRESSES[version], assigned)
            )
    if not interface.MacAddress:
        return settings
    try:
        mac = parse_mac(interface.MacAddress)
    except InvalidArgument:
        raise ValueError(f"{interface.MacAddress!r} is not a MAC address") from None
    if settings.MacAddress not in {"", mac}:
        raise ValueError(f"got the MAC address {mac} in place of {settings.MacAddress}")
    return replace(settings, MacAddress=mac)


def apply_join(endpoint: EndpointRecord, response: EndpointJoinResponse) -> EndpointRecord:
    """Return an endpoint with the interface, gateways and routes that its plugin has chosen."""
    names = response.InterfaceName
    if not _INTERFACE_NAME.fullmatch(names.SrcName):
        raise ValueError(f"{names.SrcName!r} is not the name of an interface")
    if not _INTERFACE_NAME.fullmatch(f"{names.DstPrefix}999"):
        raise ValueError(f"{names.DstPrefix!r} is not a prefix of interfaces")
    gateways = {4: _parse_router(response.Gateway, 4), 6: _parse_router(response.GatewayIPv6, 6)}
    routes = []
    for route in response.StaticRoutes:
        subnet = parse_cidr(route.Destination)
        next_hop = _parse_router(route.NextHop, subnet.version)
        if next_hop and not subnet.prefixlen:  # treat a default route as a candidate gateway
            gateways[subnet.version] = gateways[subnet.version] or next_hop
        else:
            routes.append((str(subnet), next_hop))
    has_default = any(gateways.values()) or any(subnet.endswith("/0") for subnet, _ in routes)
    needs_gwbridge = not has_default and not response.DisableGatewayService
    return replace(
        endpoint,
        settings=replace(endpoint.settings, Gateway=gateways[4], IPv6Gateway=gateways[6]),
        join=JoinRecord(names.SrcName, tuple(routes), needs_gwbridge),
    )


def _parse_router(text: str, version: int) -> str:
    if text and parse_ip(text).version != version:
        raise ValueError(f"{text!r} is not an IPv{version} address")
    return text and str(parse_ip(text))
