"""Choose subnets that do not overlap existing networks, which containers must still reach."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from ipaddress import IPv4Network, IPv6Network, collapse_addresses, ip_network

from skep.api.addresses import PoolsExhausted, find_free_subnet

# VPNs override the default route with very wide routes, such as 0.0.0.0/1 and 128.0.0.0/1.
_MIN_ROUTE_PREFIX_LENGTH = 8


def find_subnet_avoiding(
    pools: Sequence[tuple[str, int]],
    used_subnets: Collection[str],
    avoided: Collection[str],
    after: str = "",
) -> str:
    """Return a free subnet, like `find_free_subnet`, preferring subnets outside `avoided`.

    If an overlap is unavoidable, the widest networks in `avoided` are ignored first, since most of
    a route like 10.0.0.0/8 is usually unused.
    Errors:  PoolsExhausted, only if `used_subnets` alone exhaust the pools.
    """
    for min_length in sorted(set(map(get_prefix_length, avoided))):
        narrow = (subnet for subnet in avoided if get_prefix_length(subnet) >= min_length)
        with suppress(PoolsExhausted):
            return find_free_subnet(pools, [*used_subnets, *narrow], after)
    return find_free_subnet(pools, used_subnets, after)


def get_prefix_length(subnet: str) -> int:
    """Return the prefix length of a valid subnet in CIDR form."""
    return int(subnet.partition("/")[2])


def is_default_route(destination: str) -> bool:
    """Return whether a route is so wide that it acts as a default route."""
    return get_prefix_length(destination) < _MIN_ROUTE_PREFIX_LENGTH


def contains(outer: str, inner: str) -> bool:
    """Return whether `inner` is a subnet of `outer`."""
    wide, narrow = ip_network(outer), ip_network(inner)
    return wide.prefixlen <= narrow.prefixlen and narrow.network_address in wide


def summarize_subnets(subnets: Iterable[str], limit: int) -> tuple[str, ...]:
    """Return at most `limit` sorted subnets that cover `subnets`, widening the narrowest first."""
    networks = [ip_network(subnet, strict=False) for subnet in set(subnets)]
    ipv4 = list(collapse_addresses(net for net in networks if isinstance(net, IPv4Network)))
    ipv6 = list(collapse_addresses(net for net in networks if isinstance(net, IPv6Network)))
    while len(ipv4) + len(ipv6) > max(limit, 2):
        if len(ipv4) > len(ipv6):
            length = max(net.prefixlen for net in ipv4)
            ipv4 = [*collapse_addresses(n.supernet() if n.prefixlen == length else n for n in ipv4)]
        else:
            length = max(net.prefixlen for net in ipv6)
            ipv6 = [*collapse_addresses(n.supernet() if n.prefixlen == length else n for n in ipv6)]
    return (*map(str, ipv4), *map(str, ipv6))
