"""The messages of network and IPAM plugins: build requests, and parse responses."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from typing import Any, Final

from msgspec import Struct, field
from msgspec.structs import replace

from engine.networks.core.bindings import PortRequest
from engine.networks.core.link_names import parse_mac
from engine.networks.record import EndpointRecord, JoinRecord, NetworkRecord, PoolRecord
from skep.api.addresses import get_ip_version, parse_cidr, parse_ip
from skep.api.errors import InvalidArgument
from skep.api.types.networks import EndpointSettings

NETWORK_DRIVER: Final = "NetworkDriver"
IPAM_DRIVER: Final = "IpamDriver"
MAC_OPTION: Final = "com.docker.network.endpoint.macaddress"
_IP_PROTOCOLS: Final = {"tcp": 6, "udp": 17, "sctp": 132}

ALL_ADDRESSES: Final = {4: "0.0.0.0/0", 6: "::/0"}
_INTERFACE_NAME: Final = re.compile(r"\w[\w.-]{0,14}", re.ASCII)


class PluginCall(Struct, frozen=True):
    """A request to a plugin, in a form that can be stored in the undo log."""

    plugin: str
    capability: str
    method: str
    request: dict[str, Any] = field(default_factory=dict)

    @property
    def path(self) -> str:
        """The method's full name, such as `NetworkDriver.Join`."""
        return f"{self.capability}.{self.method}"


def build_network_call(network: NetworkRecord, method: str, **fields: object) -> PluginCall:
    """Build a `NetworkDriver` call for a network."""
    return PluginCall(network.driver, NETWORK_DRIVER, method, {"NetworkID": network.id, **fields})


def build_endpoint_call(
    network: NetworkRecord, endpoint: EndpointRecord, method: str, **fields: object
) -> PluginCall:
    """Build a `NetworkDriver` call for an endpoint."""
    return build_network_call(network, method, EndpointID=endpoint.settings.EndpointID, **fields)


def build_create_network(network: NetworkRecord) -> PluginCall:
    """Return the call that creates a network, with its options and pools."""
    pools = network.pools or [PoolRecord("", "LocalDefault", subnet) for subnet in network.subnets]
    options = {
        "com.docker.network.generic": network.options,
        "com.docker.network.enable_ipv4": network.ipv4,
        "com.docker.network.enable_ipv6": network.ipv6,
        **({"com.docker.network.internal": True} if network.internal else {}),
    }
    ipv4, ipv6 = (
        [_to_ipam_data(pool) for pool in pools if get_ip_version(pool.subnet.subnet) == version]
        for version in (4, 6)
    )
    return build_network_call(
        network, "CreateNetwork", Options=options, IPv4Data=ipv4, IPv6Data=ipv6
    )


def build_interface(settings: EndpointSettings) -> dict[str, str]:
    """Build the `Interface` field of `CreateEndpoint`. The plugin may fill in empty addresses."""
    ipv4, ipv6 = settings.IPAddress, settings.GlobalIPv6Address
    return {
        "Address": ipv4 and f"{ipv4}/{settings.IPPrefixLen}",
        "AddressIPv6": ipv6 and f"{ipv6}/{settings.GlobalIPv6PrefixLen}",
        "MacAddress": settings.MacAddress,
    }


def build_port_options(
    port_requests: Sequence[PortRequest], exposed: Collection[str]
) -> dict[str, object]:
    """Return the options that tell a plugin about a container's ports."""
    exposed_ports = (port.partition("/") for port in sorted(exposed))
    return {
        "com.docker.network.endpoint.exposedports": [
            {"Proto": _IP_PROTOCOLS[protocol], "Port": int(number)}
            for number, _, protocol in exposed_ports
            if number.isdecimal() and protocol in _IP_PROTOCOLS
        ],
        "com.docker.network.portmap": [
            {
                "Proto": _IP_PROTOCOLS[request.protocol],
                "IP": "",
                "Port": request.port,
                "HostIP": request.host_ip,
                "HostPort": request.first,
                "HostPortEnd": request.last,
            }
            for request in port_requests
        ],
    }


def _to_ipam_data(pool: PoolRecord) -> dict[str, object]:
    subnet = pool.subnet
    length = subnet.subnet.partition("/")[2]
    data: dict[str, object] = {"AddressSpace": pool.address_space, "Pool": subnet.subnet}
    if subnet.gateway:
        data["Gateway"] = f"{subnet.gateway}/{length}"
    if subnet.auxiliary:
        data["AuxAddresses"] = {name: f"{ip}/{length}" for name, ip in subnet.auxiliary.items()}
    return data


class PluginResponse(Struct, frozen=True):
    """Base class for responses. IPAM plugins may report a failure in `Error` instead of `Err`."""

    Error: str = ""


class DriverCapabilities(PluginResponse, frozen=True):
    """The response to `GetCapabilities`, from either a network plugin or an IPAM plugin."""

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
    """Return a copy of the settings with the given IPv4 or IPv6 address."""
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
    gateways = {4: _parse_gateway(response.Gateway, 4), 6: _parse_gateway(response.GatewayIPv6, 6)}
    routes = []
    for route in response.StaticRoutes:
        subnet = parse_cidr(route.Destination)
        next_hop = _parse_gateway(route.NextHop, subnet.version)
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


def _parse_gateway(text: str, version: int) -> str:
    if text and parse_ip(text).version != version:
        raise ValueError(f"{text!r} is not an IPv{version} address")
    return text and str(parse_ip(text))
