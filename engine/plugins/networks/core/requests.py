"""Build the requests to network driver plugins."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any, Final

from msgspec import Struct, field

from engine.core.networks.bindings import PortRequest
from engine.networks.record import EndpointRecord, NetworkRecord, PoolRecord
from skep.api.addresses import get_ip_version
from skep.api.types.networks import EndpointSettings

NETWORK_DRIVER: Final = "NetworkDriver"
IPAM_DRIVER: Final = "IpamDriver"
MAC_OPTION: Final = "com.docker.network.endpoint.macaddress"
_IP_PROTOCOLS: Final = {"tcp": 6, "udp": 17, "sctp": 132}


class PluginCall(Struct, frozen=True):
    """A request to a plugin. The undo log stores it."""

    plugin: str
    capability: str
    method: str
    request: dict[str, Any] = field(default_factory=dict)

    @property
    def path(self) -> str:
        """The method's full name, such as `NetworkDriver.Join`."""
        return f"{self.capability}.{self.method}"


def build_network_call(network: NetworkRecord, method: str, **fields: object) -> PluginCall:
    """Return a call about a network."""
    return PluginCall(network.driver, NETWORK_DRIVER, method, {"NetworkID": network.id, **fields})


def build_endpoint_call(
    network: NetworkRecord, endpoint: EndpointRecord, method: str, **fields: object
) -> PluginCall:
    """Return a call about an endpoint."""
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
    """Return the addresses that an endpoint has so far; the plugin may fill in the others."""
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
