"""Published ports: parse requests, and choose host ports and addresses."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

from msgspec import Struct

from engine.networks.core.firewall import PROXIED_PROTOCOLS, WILDCARDS
from skep.api.addresses import parse_ip
from skep.api.errors import Internal, InvalidArgument
from skep.api.types.networks import PortBinding

PROTOCOLS = ("tcp", "udp", "sctp")


class PortAllocated(Internal):
    """Another container has published the port."""

    def __init__(self, host_ip: str, port: int) -> None:
        super().__init__(
            f"Bind for {_format_host(host_ip)}:{port} failed: port is already allocated"
        )


class PortInUse(Internal):
    """Another process on the host has bound the port."""

    def __init__(self, protocol: str, host_ip: str, port: int) -> None:
        super().__init__(
            f"failed to bind host port {_format_host(host_ip)}:{port}/{protocol}: "
            "address already in use"
        )


class HostAddressUnavailable(Internal):
    """No interface of the host has the address, or IPv6 is disabled."""

    def __init__(self, protocol: str, host_ip: str, port: int) -> None:
        super().__init__(
            f"failed to bind host port {_format_host(host_ip)}:{port}/{protocol}: "
            "cannot assign requested address"
        )


class AddressFamilyUnavailable(Internal):
    """The container has no address in the IP family of the host address."""

    def __init__(self, protocol: str, host_ip: str) -> None:
        family = "IPv6" if ":" in host_ip else "IPv4"
        super().__init__(
            f"cannot publish {protocol} on {_format_host(host_ip)}: the container has no {family} "
            f"address, and only {' and '.join(PROXIED_PROTOCOLS)} can be forwarded to another "
            "family"
        )


class NoFreePort(Internal):
    """Every port of the range is taken."""

    def __init__(self) -> None:
        super().__init__("all ports are allocated")


class PortRequest(Struct, frozen=True):
    """A container port to publish on the first free host port from `first` to `last`.

    If `first` is 0, an ephemeral port is used. An empty `host_ip` means all host addresses.
    """

    port: int
    protocol: str
    host_ip: str = ""
    first: int = 0
    last: int = 0

    @property
    def key(self) -> str:
        """The container port in the format of the API's port map keys, such as "80/tcp"."""
        return f"{self.port}/{self.protocol}"


def parse_port(text: str) -> tuple[int, str]:
    """Parse "80/tcp" or "80" into (port, protocol). Errors: InvalidArgument."""
    number, _, protocol = text.partition("/")
    protocol = (protocol or "tcp").lower()
    if protocol not in PROTOCOLS:
        raise InvalidArgument(f"invalid port specification: {text!r}: invalid proto: {protocol}")
    return _parse_port_number(number, text, minimum=1), protocol


def parse_host_port(text: str) -> tuple[int, int]:
    """Parse "8080" or "8000-8010" into (first, last). Return (0, 0) for "" and "0".

    Errors:  InvalidArgument.
    """
    if not text:
        return 0, 0
    low, dash, high = text.partition("-")
    first = _parse_port_number(low, text, minimum=0)
    last = _parse_port_number(high, text, minimum=0) if dash else first
    if last < first or (dash and first == 0):
        raise InvalidArgument(f"invalid port specification: {text!r}")
    return first, last


def parse_port_requests(
    bindings: Mapping[str, list[PortBinding] | None], exposed: Iterable[str], *, publish_all: bool
) -> list[PortRequest]:
    """Return the ports to publish: fixed host ports first, then by container port and protocol.

    With `publish_all` every exposed port without bindings gets an ephemeral port.
    Errors:  InvalidArgument for malformed ports, ranges or addresses.
    """
    requests = []
    for key, port_bindings in bindings.items():
        port, protocol = parse_port(key)
        for binding in port_bindings or ():
            first, last = parse_host_port(binding.HostPort)
            requests.append(
                PortRequest(port, protocol, _parse_host_ip(binding.HostIp), first, last)
            )
    if publish_all:
        bound_ports = {(request.port, request.protocol) for request in requests}
        exposed_ports = {parse_port(port) for port in (*exposed, *bindings)}
        requests += [PortRequest(*pair) for pair in exposed_ports - bound_ports]
    return sorted(
        requests,
        key=lambda request: (
            request.first == 0,
            request.last > request.first,
            request.port,
            request.protocol,
        ),
    )


def iter_candidate_ports(
    request: PortRequest, ephemeral: tuple[int, int], start: int
) -> Iterator[int]:
    """Yield the host ports to try, in order. Ephemeral ports begin at `start` and wrap around."""
    if request.first:
        yield from range(request.first, request.last + 1)
        return
    low, high = ephemeral
    count = high - low + 1
    for step in range(count):
        yield low + (start - low + step) % count


def select_host_addresses(
    request: PortRequest, default_ip: str, families: Collection[int], routed: Collection[int] = ()
) -> list[str]:
    """Return the host addresses to bind. `families` holds the endpoint's IP versions (4 or 6).

    If the request has no host IP, the network's default is used, or else the wildcard addresses.
    For TCP and UDP, the userland proxy also serves an IP version that the container lacks. IP
    versions in `routed` need no host port, because clients reach the container's port directly.
    Errors:  AddressFamilyUnavailable.
    """
    supported_versions = {4, 6} if request.protocol in PROXIED_PROTOCOLS else families
    host_ip = request.host_ip or default_ip
    if host_ip and _ip_version(host_ip) not in {*supported_versions, *routed}:
        raise AddressFamilyUnavailable(request.protocol, host_ip)
    versions = {*supported_versions} - {*routed}
    return [
        address
        for address in ([host_ip] if host_ip else WILDCARDS)
        if _ip_version(address) in versions
    ]


def _parse_host_ip(text: str) -> str:
    if not text:
        return ""
    try:
        return str(parse_ip(text.strip("[]")))
    except ValueError as error:
        raise InvalidArgument(f"invalid IP address: {text}") from error


def _parse_port_number(text: str, spec: str, *, minimum: int) -> int:
    if not (text.isascii() and text.isdigit() and len(text) <= 5 and minimum <= int(text) <= 65535):
        raise InvalidArgument(f"invalid port specification: {spec!r}")
    return int(text)


def _ip_version(address: str) -> int:
    return 6 if ":" in address else 4


def _format_host(host_ip: str) -> str:
    return f"[{host_ip}]" if ":" in host_ip else host_ip
