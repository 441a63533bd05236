"""IP address management (IPAM): allocate subnets to networks, and addresses to endpoints."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network

from skep.api.errors import Forbidden, Internal, InvalidArgument
from skep.api.types.networks import SubnetStatus

_MAX_UINT64 = 2**64 - 1
_WILDCARD_HOSTS = frozenset({"", "0.0.0.0", "[::]"})  # noqa: S104  (recognised here, not bound)
_INTERFACE_NAME = re.compile(r"[A-Za-z0-9_.-]{1,15}")


class AddressTaken(Forbidden):
    """The requested address is in use."""

    def __init__(self) -> None:
        super().__init__("Address already in use")


class AddressOutside(InvalidArgument):
    """The requested address is outside the subnet."""

    def __init__(self, address: str, subnet: str) -> None:
        super().__init__(f"invalid address {address}: it does not belong to the subnet {subnet}")


class SubnetFull(Internal):
    """All addresses are in use."""

    def __init__(self, version: int) -> None:
        super().__init__(f"no available IPv{version} addresses on this network's address pools")


class PoolsExhausted(Internal):
    """Every configured pool is in use by a network or by the host."""

    def __init__(self) -> None:
        super().__init__("all predefined address pools have been fully subnetted")


class Subnet:
    """Tracks which addresses of a subnet are allocated.

    The network address, the broadcast address (IPv4) and `reserved` addresses (the gateway) are
    never allocated. `ip_range` limits `allocate`, but not `claim`.
    """

    def __init__(self, subnet: str, ip_range: str = "", reserved: Iterable[str] = ()) -> None:
        self.network = ip_network(subnet)
        dynamic_range = ip_network(ip_range) if ip_range else self.network
        first = int(self.network.network_address)
        last = int(self.network.broadcast_address)
        if self.network.version == 4 and self.network.num_addresses > 2:
            last -= 1
        if self.network.num_addresses > 2:
            first += 1
        self._usable_bounds = first, last
        self._dynamic_first = max(first, int(dynamic_range.network_address))
        self._dynamic_last = min(last, int(dynamic_range.broadcast_address))
        self._used: set[int] = {int(ip_address(address)) for address in reserved}
        self._reserved = frozenset(self._used)
        self._next_candidate = self._dynamic_first

    @property
    def version(self) -> int:
        """4 or 6."""
        return self.network.version

    def allocate(self) -> str:
        """Allocate the lowest free address. Errors: SubnetFull."""
        candidate = self._next_candidate
        while candidate in self._used:
            candidate += 1
        if candidate > self._dynamic_last:
            raise SubnetFull(self.version)
        self._used.add(candidate)
        self._next_candidate = candidate + 1
        return self._format(candidate)

    def claim(self, address: str) -> str:
        """Allocate a specific address.

        Errors:  AddressTaken, AddressOutside, InvalidArgument (malformed).
        """
        number = _parse_address(address, self.version)
        first, last = self._usable_bounds
        if not first <= number <= last:
            raise AddressOutside(address, str(self.network))
        if number in self._used:
            raise AddressTaken
        self._used.add(number)
        return self._format(number)

    def release(self, address: str) -> None:
        """Release an address, if it is in use. Reserved addresses stay reserved."""
        number = int(ip_address(address))
        if number in self._reserved:
            return
        self._used.discard(number)
        if self._dynamic_first <= number < self._next_candidate:
            self._next_candidate = number

    def usage(self) -> tuple[int, int]:
        """Return how many addresses are unavailable, and how many are left for `allocate`."""
        first, last = self._usable_bounds
        unusable = self.network.num_addresses - (last - first + 1)
        used = sum(self._dynamic_first <= number <= self._dynamic_last for number in self._used)
        return unusable + len(self._used), self._dynamic_last - self._dynamic_first + 1 - used

    def status(self) -> SubnetStatus:
        """Return `usage` as the API type, with counts capped at 64 bits."""
        in_use, free = self.usage()
        return SubnetStatus(
            IPsInUse=min(in_use, _MAX_UINT64), DynamicIPsAvailable=min(free, _MAX_UINT64)
        )

    def is_assignable(self, address: str) -> bool:
        """Return whether an endpoint may use the address. Errors: InvalidArgument (malformed)."""
        first, last = self._usable_bounds
        return first <= _parse_address(address, self.version) <= last

    def contains(self, address: str) -> bool:
        """Return whether the address belongs to the subnet."""
        return ip_address(address) in self.network

    def _format(self, number: int) -> str:
        return str(self.network.network_address + (number - int(self.network.network_address)))


def parse_ip(text: str) -> IPv4Address | IPv6Address:
    """Parse an address. Unlike `ipaddress`, reject a zone id ("%eth0"). Errors: ValueError."""
    return ip_address(_reject_zone(text))


def parse_cidr(text: str) -> IPv4Network | IPv6Network:
    """Parse a subnet, whose host bits may be set; reject a zone id. Errors: ValueError."""
    return ip_network(_reject_zone(text), strict=False)


def has_valid_zone(address: str) -> bool:
    """Return whether an address has no IPv6 zone id, or one that is a valid interface name."""
    _, has_zone, zone = address.partition("%")
    return not has_zone or _INTERFACE_NAME.fullmatch(zone) is not None


def _reject_zone(text: str) -> str:
    # `ipaddress` accepts almost any text as a zone id, which could end up in firewall rules.
    if "%" in text:
        raise ValueError(f"{text!r} has a zone")
    return text


def local_address(listen: str) -> str:
    """Return the `host:port` at which this machine reaches its own gRPC server.

    The advertised address is for other nodes: behind NAT it may be unreachable locally.
    """
    host, _, port = listen.rpartition(":")
    # gRPC binds both IP families for either wildcard.
    return f"127.0.0.1:{port}" if host in _WILDCARD_HOSTS else listen


def first_address(subnet: str) -> str:
    """Return the first usable address, the default for a subnet's gateway."""
    network = ip_network(subnet)
    return str(network[1] if network.num_addresses > 2 else network[0])


def get_ip_version(address: str) -> int:
    """Return the IP version of a valid address, with or without a prefix length.

    Does not parse the address, because callers process thousands of addresses.
    """
    return 6 if ":" in address else 4


def overlaps(subnet: str, others: Iterable[str]) -> bool:
    """Return whether a subnet shares an address with one of the others."""
    version, first, last = _to_span(subnet)
    return any(v == version and a <= last and first <= b for v, a, b in map(_to_span, others))


@lru_cache(maxsize=1 << 14)  # each new network is compared with all others
def _to_span(subnet: str) -> tuple[int, int, int]:
    """Return a subnet's IP version, and its first and last address."""
    network = ip_network(subnet, strict=False)
    return network.version, int(network.network_address), int(network.broadcast_address)


def find_free_subnet(
    pools: Iterable[tuple[str, int]], used_subnets: Iterable[str], after: str = ""
) -> str:
    """Return the first subnet from the pools (base, prefix length) that overlaps no used one.

    after:   start the search after this subnet, and wrap around at the end.
    Errors:  PoolsExhausted.
    """
    spans = sorted(map(_to_span, used_subnets))
    for pool_range in _order_for_search(
        [_PoolRange(ip_network(base), size) for base, size in pools], after
    ):
        version = pool_range.pool.version
        if subnet := pool_range.find_free((a, b) for v, a, b in spans if v == version):
            return subnet
    raise PoolsExhausted


@dataclass(frozen=True, slots=True)
class _PoolRange:
    """The subnets of a pool from index `first` up to `end`; None means the end of the pool."""

    pool: IPv4Network | IPv6Network
    size: int
    first: int = 0
    end: int | None = None

    @property
    def _prefix(self) -> int:
        return max(self.size, self.pool.prefixlen)

    def find_free(self, used: Iterable[tuple[int, int]]) -> str:
        """Return the range's first subnet outside these sorted spans of addresses, or ""."""
        shift = self.pool.max_prefixlen - self._prefix
        base, number = int(self.pool.network_address), self.first
        end = self.end if self.end is not None else 1 << (self._prefix - self.pool.prefixlen)
        for first, last in used:
            if (first - base) >> shift > number:
                break
            number = max(number, ((last - base) >> shift) + 1)
        if number >= end:
            return ""
        return str(type(self.pool)((base + (number << shift), self._prefix)))

    def index_of(self, subnet: IPv4Network | IPv6Network) -> int | None:
        """Return the index of the pool's subnet that `subnet` starts in; None if outside."""
        if subnet.version != self.pool.version or not subnet.overlaps(self.pool):
            return None
        shift = self.pool.max_prefixlen - self._prefix
        distance = int(subnet.network_address) - int(self.pool.network_address)
        return max(distance, 0) >> shift


def _order_for_search(pools: list[_PoolRange], previous_subnet: str) -> list[_PoolRange]:
    """Return the pools' ranges in search order, starting after the subnet `previous_subnet`."""
    previous = ip_network(previous_subnet, strict=False) if previous_subnet else None
    for index, pool in enumerate(pools):
        if previous is not None and (number := pool.index_of(previous)) is not None:
            tail, head = replace(pool, first=number + 1), replace(pool, end=number + 1)
            return [tail, *pools[index + 1 :], *pools[:index], head]
    return pools


def _parse_address(address: str, version: int) -> int:
    try:
        parsed = parse_ip(address)
    except ValueError as error:
        raise InvalidArgument(f"invalid IPv{version} address: {address}") from error
    if parsed.version != version:
        raise InvalidArgument(f"invalid IPv{version} address: {address}")
    return int(parsed)
