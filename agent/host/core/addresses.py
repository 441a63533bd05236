"""Choose a swarm node's listen, advertise and data path addresses.

Each setting is an IP address, an interface name, or empty. An empty setting is derived from the
machine's interfaces; interfaces of container networks are never chosen automatically.
Source:  Docker's documentation of `docker swarm init`: `--advertise-addr`, `--listen-addr` and
         `--data-path-addr`. The Docker CLI matches on some of the error messages below.
"""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network

from msgspec import Struct

from skep.api.addresses import has_valid_zone
from skep.api.errors import InvalidArgument

DEFAULT_PORT = 2377
_MAX_PORT = 65535

Address = IPv4Address | IPv6Address


class Interface(Struct, frozen=True):
    """An active interface, with its addresses in the kernel's order."""

    name: str
    addresses: tuple[Address, ...]
    is_loopback: bool = False
    mtu: int = 1500


class HostInterfaces(Struct, frozen=True):
    """The machine's active interfaces, from which a node's addresses are chosen.

    `container_subnets` are the engine's networks in CIDR form. `default_advertise` is
    swarm-default-advertise-addr in the configuration, "" if it is not set.
    """

    interfaces: Sequence[Interface]
    container_subnets: Sequence[str] = ()
    default_advertise: str = ""


class NodeAddresses(Struct, frozen=True):
    """A node's addresses as host:port; `data_path` has no port and may be empty.

    `listen` may be the unspecified address. `local` is an address of this machine without a port.
    """

    listen: str
    advertise: str
    data_path: str
    local: str


class BadAddress(InvalidArgument):
    """The address or interface name cannot be used."""


class NoSystemAddress(BadAddress):
    """The machine has no address that other machines could use."""

    def __init__(self) -> None:
        super().__init__("could not find the system's IP address")


class AmbiguousAddress(BadAddress):
    """The machine has several addresses, and the user must choose one."""

    def __init__(self, first: tuple[str, Address], second: tuple[str, Address]) -> None:
        (first_name, first_ip), (second_name, second_ip) = first, second
        if first_name == second_name:
            location = f"interface {first_name} ({first_ip} and {second_ip})"
        else:
            location = (
                f"different interfaces ({first_ip} on {first_name} and "
                f"{second_ip} on {second_name})"
            )
        super().__init__(
            "could not choose an IP address to advertise since this system has multiple "
            f"addresses on {location}"
        )


class AmbiguousInterface(BadAddress):
    """The chosen interface has several addresses of one family."""

    def __init__(self, name: str, first: Address, second: Address) -> None:
        super().__init__(
            f"interface {name} has more than one IPv{first.version} address ({first} and {second})"
        )


_LISTEN_REQUIRED = (
    "must specify a listening address because the address to advertise is not recognized as a "
    "system address, and a system's IP address to use could not be uniquely identified"
)
_INVALID_LISTEN = (
    "listen address must be an IP address or network interface (with optional port number)"
)
_INVALID_ADVERTISE = (
    "advertise address must be a non-zero IP address or network interface (with optional port "
    "number)"
)
_INVALID_DATA_PATH = (
    "data path address must be a non-zero IP address or network interface (without a port number)"
)
_INVALID_DEFAULT_ADVERTISE = (
    "default advertise address must be a non-zero IP address or network interface (without a "
    "port number)"
)


def choose_addresses(
    host_interfaces: HostInterfaces, listen: str, advertise: str, data_path: str, source: str = ""
) -> NodeAddresses:
    """Resolve `--listen-addr`, `--advertise-addr` and `--data-path-addr`; "" means unset.

    source:  for a join, the address from which the machine reaches the managers.
    Errors:  BadAddress, NoSystemAddress, AmbiguousAddress, AmbiguousInterface.
    """
    listen_host, port = _resolve_listen(host_interfaces, listen)
    host, advertised_port = _resolve_advertise(host_interfaces, advertise, port)
    return NodeAddresses(
        listen=join_host_port(str(listen_host), port),
        advertise=join_host_port(str(host), advertised_port),
        data_path=data_path and str(_resolve_host(host_interfaces, data_path, _INVALID_DATA_PATH)),
        local=_choose_local_address(host_interfaces, listen_host, host, source),
    )


def parse_remote_address(text: str) -> str:
    """Return the address of a manager to join, with its port. Errors: BadAddress."""
    host, port = split_host_port(text.removeprefix("tcp://"), DEFAULT_PORT)
    if not host or any(character in host for character in "/ @"):
        raise BadAddress(f'invalid remoteAddr "{text}": invalid bind address format: {text}')
    return join_host_port(host, port)


def split_host_port(text: str, default_port: int) -> tuple[str, int]:
    """Split `host`, `host:port` or `[host]:port` into host and port; the host may be "".

    Errors:  BadAddress for an invalid port.
    """
    if text.startswith("["):
        host, _, rest = text[1:].partition("]")
        port_text = rest.removeprefix(":")
    elif text.count(":") > 1:
        host, port_text = text, ""
    else:
        host, _, port_text = text.partition(":")
    if not port_text:
        return host, default_port
    if not port_text.isdecimal() or not 0 < int(port_text) <= _MAX_PORT:
        raise BadAddress(f"invalid port in address {text}: {port_text}")
    return host, int(port_text)


def join_host_port(host: str, port: int) -> str:
    """Return `host:port`, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _resolve_listen(host_interfaces: HostInterfaces, text: str) -> tuple[Address, int]:
    host, port = split_host_port(text.removeprefix("tcp://"), DEFAULT_PORT)
    if not host:
        return IPv4Address(0), port
    address = _find_interface_address(host_interfaces, host) or _parse_ip(host)
    if address is None:
        raise BadAddress(_INVALID_LISTEN)
    return address, port


def _resolve_advertise(
    host_interfaces: HostInterfaces, text: str, port: int
) -> tuple[Address, int]:
    if text:
        host, port = split_host_port(text, port)
        return _resolve_host(host_interfaces, host, _INVALID_ADVERTISE), port
    if default := host_interfaces.default_advertise:
        return _resolve_host(host_interfaces, default, _INVALID_DEFAULT_ADVERTISE), port
    return detect_system_address(host_interfaces), port


def _resolve_host(host_interfaces: HostInterfaces, host: str, error_message: str) -> Address:
    address = _find_interface_address(host_interfaces, host) or _parse_ip(host)
    if address is None or address.is_unspecified:
        raise BadAddress(error_message)
    return address


def _choose_local_address(
    host_interfaces: HostInterfaces, listen: Address, advertise: Address, source: str
) -> str:
    """Return a local IP address: `listen`, `advertise`, `source` or an auto-detected address."""
    if not listen.is_unspecified:
        return str(listen)
    if advertise.is_loopback or any(
        advertise in interface.addresses for interface in host_interfaces.interfaces
    ):
        return str(advertise)
    try:
        return source or str(detect_system_address(host_interfaces))
    except BadAddress as error:
        raise BadAddress(_LISTEN_REQUIRED) from error


def detect_system_address(host_interfaces: HostInterfaces) -> Address:
    """Return the machine's only externally usable address, preferring IPv4.

    Errors:  NoSystemAddress, AmbiguousAddress.
    """
    chosen: tuple[str, Address] | None = None
    for interface in host_interfaces.interfaces:
        usable = [ip for ip in interface.addresses if is_usable(ip)]
        if interface.is_loopback or any(
            _is_in_container_subnet(host_interfaces, ip) for ip in usable
        ):
            continue
        match [(interface.name, ip) for ip in _prefer_ipv4(usable)]:
            case [first, second, *_]:
                raise AmbiguousAddress(first, second)
            case [candidate]:
                if chosen is not None:
                    raise AmbiguousAddress(chosen, candidate)
                chosen = candidate
    if chosen is None:
        raise NoSystemAddress
    return chosen[1]


def _prefer_ipv4(addresses: Sequence[Address]) -> Sequence[Address]:
    """Return the IPv4 addresses if there are any, and otherwise the IPv6 addresses."""
    return [ip for ip in addresses if ip.version == 4] or addresses


def _find_interface_address(host_interfaces: HostInterfaces, name: str) -> Address | None:
    """Return an interface's address; None if there is no interface with this name."""
    for interface in host_interfaces.interfaces:
        if interface.name != name:
            continue
        match _prefer_ipv4([ip for ip in interface.addresses if ip.is_loopback or is_usable(ip)]):
            case [first, second, *_]:
                raise AmbiguousInterface(name, first, second)
            case [address]:
                return address
        raise BadAddress(f"interface {name} has no usable IPv4 or IPv6 address")
    return None


def _parse_ip(host: str) -> Address | None:
    try:
        return ip_address(host) if has_valid_zone(host) else None
    except ValueError:
        return None


def is_usable(address: Address) -> bool:
    """Return whether other machines could use the address to reach this machine."""
    return not (
        address.is_unspecified
        or address.is_loopback
        or address.is_multicast
        or address.is_link_local
    )


def _is_in_container_subnet(host_interfaces: HostInterfaces, address: Address) -> bool:
    return any(
        address in ip_network(subnet, strict=False) for subnet in host_interfaces.container_subnets
    )
