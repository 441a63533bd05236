"""Summarize the host's subnets and routes for the managers, which avoid allocating them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from ipaddress import ip_network

from skep.api.addresses import overlaps
from skep.api.subnet_choice import contains, is_default_route, summarize_subnets
from skep.api.types.cluster_networks import MAX_HOST_NETWORKS, HostNetworks
from skep.api.types.networking.wireguard import WIREGUARD_BLOCK

_RESERVED_RANGES = (
    "127.0.0.0/8",
    "169.254.0.0/16",
    "224.0.0.0/4",
    str(WIREGUARD_BLOCK),
    "::1/128",
    "fe80::/10",
    "ff00::/8",
)


def build_host_networks(
    addresses: Iterable[str], routes: Iterable[str], bridge_subnets: Sequence[str]
) -> HostNetworks:
    """Build the host's networks from its addresses and routes, given in CIDR notation.

    The subnets of the engine's bridges are listed separately, and routes to them are omitted.
    """
    excluded = [*_RESERVED_RANGES, *bridge_subnets]
    subnets = _filter_networks(addresses, excluded)
    return HostNetworks(
        subnets=subnets,
        routes=_filter_networks(set(routes).difference(subnets), excluded),
        bridges=summarize_subnets(bridge_subnets, MAX_HOST_NETWORKS),
    )


def has_network_change(old: HostNetworks | None, new: HostNetworks | None) -> bool:
    """Return whether the subnets or routes changed, in which case the node needs a new session.

    Changes to the engine's bridges are frequent, and are ignored.
    """
    return (old and (old.subnets, old.routes)) != (new and (new.subnets, new.routes))


def _filter_networks(cidrs: Iterable[str], excluded: Sequence[str]) -> tuple[str, ...]:
    """Return the networks outside `excluded`, merging them only if there are too many to report."""
    selected = {
        subnet
        for subnet in {str(ip_network(cidr, strict=False)) for cidr in set(cidrs)}
        if not is_default_route(subnet)
        and not (overlaps(subnet, excluded) and any(contains(other, subnet) for other in excluded))
    }
    if len(selected) > MAX_HOST_NETWORKS:
        return summarize_subnets(selected, MAX_HOST_NETWORKS)
    return tuple(sorted(selected))
