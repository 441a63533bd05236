"""Keep the cluster's subnets from overlapping its nodes' host networks."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from ipaddress import ip_network
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.allocator.core.networks import OVERLAY, list_subnets
from manager.state.objects.network import Network
from manager.state.objects.node import Node
from skep.api.addresses import overlaps, parse_cidr, parse_ip
from skep.api.subnet_choice import contains, get_prefix_length, summarize_subnets
from skep.api.types.cluster_networks import MAX_HOST_NETWORKS, HostNetworks
from skep.api.types.nodes import NodeState, has_engine

DEFAULT_POOL: Final = "10.0.0.0/8"
# Fallback pools for a host whose routes cover the whole default pool. The engine's bridges use
# neither pool; the second is reserved for benchmarks (RFC 2544), and not routed.
_FALLBACK_POOLS: Final = ("172.16.0.0/16", "198.18.0.0/15")
# The prefix length assumed for an address whose subnet is unknown, by IP version.
_ASSUMED_PREFIX_LENGTHS: Final = {4: 24, 6: 64}
_WIDE_PREFIX_LENGTH: Final = 16
_NO_NETWORKS: Final = HostNetworks()


class ShadowedNetwork(Struct, frozen=True):
    """A host network that an overlay's containers cannot reach, because the subnets overlap."""

    network: Network
    subnet: str
    host_network: str
    node_names: Sequence[str]

    def describe(self) -> str:
        """Describe the overlap and its effect."""
        others = len(self.node_names) - 1
        nodes = min(self.node_names) + (f" and {others} more" if others else "")
        return (
            f"its subnet {self.subnet} overlaps {self.host_network} of the node {nodes}, so its "
            "containers cannot reach the machines at these addresses"
        )


def normalize_host_networks(networks: HostNetworks) -> HostNetworks:
    """Return the networks that a node reported, in canonical form. Errors: ValueError."""
    lists = {name: getattr(networks, name) for name in ("subnets", "routes", "bridges")}
    if any(len(subnets) > MAX_HOST_NETWORKS for subnets in lists.values()):
        raise ValueError(f"a list has more than {MAX_HOST_NETWORKS} networks")
    return replace(
        networks, **{name: tuple(map(_normalize, subnets)) for name, subnets in lists.items()}
    )


def choose_default_pools(first_node: HostNetworks) -> list[str]:
    """Return the default address pools for a new cluster."""
    host_subnets = [*first_node.subnets, *first_node.routes]
    if not any(
        contains(subnet, DEFAULT_POOL)
        for subnet in summarize_subnets(host_subnets, len(host_subnets))
    ):
        return [DEFAULT_POOL]
    free_pools = [
        pool
        for pool in _FALLBACK_POOLS
        if not any(contains(subnet, pool) for subnet in host_subnets)
    ]
    return free_pools or [DEFAULT_POOL]


def list_avoided_subnets(nodes: Iterable[Node]) -> set[str]:
    """Return the networks that an automatic subnet should not overlap."""
    avoided: set[str] = set()
    for node in nodes:
        networks = node.host_networks or _NO_NETWORKS
        avoided.update(networks.subnets, networks.routes, networks.bridges)
        avoided.update(_guess_neighbour_networks(list_node_addresses(node), networks))
    return avoided


def list_node_addresses(node: Node) -> tuple[str, ...]:
    """Return the addresses at which other nodes reach a node. All Skep versions report them."""
    return tuple(filter(None, dict.fromkeys((node.status.Addr, node.data_path_address))))


@lru_cache(maxsize=1 << 14)
def guess_address_block(address: str) -> str:
    """Guess the subnet of an address; "" for a loopback address or a host name."""
    try:
        parsed = parse_ip(address)
    except ValueError:
        return ""
    if parsed.is_loopback:
        return ""
    return str(ip_network((parsed, _ASSUMED_PREFIX_LENGTHS[parsed.version]), strict=False))


def iter_shadowed_networks(
    networks: Iterable[Network], nodes: Iterable[Node], pools: Sequence[str]
) -> Iterator[ShadowedNetwork]:
    """Yield one overlap for each overlay network that overlaps a network of a node.

    A route that covers a whole pool is ignored, since it does not show which addresses are in use.
    """
    overlays = [(network, _list_overlay_subnets(network)) for network in networks]
    all_subnets = summarize_subnets(
        (subnet for _, subnets in overlays for subnet in subnets), MAX_HOST_NETWORKS
    )
    names = _group_node_names(nodes, tuple(pools))
    candidates = sorted(
        (host_network for host_network in names if overlaps(host_network, all_subnets)),
        key=lambda host_network: (get_prefix_length(host_network), host_network),
    )
    for network, subnets in overlays if candidates else ():
        pairs = ((a, b) for a in subnets for b in candidates if overlaps(a, [b]))
        if (pair := next(pairs, None)) is not None:
            yield ShadowedNetwork(network, *pair, names[pair[1]])


def _group_node_names(nodes: Iterable[Node], pools: tuple[str, ...]) -> dict[str, list[str]]:
    """Return the names of the nodes that are on each network."""
    names: dict[str, list[str]] = {}
    for node in nodes:
        if node.status.State != NodeState.DOWN and has_engine(node.description):
            networks = node.host_networks or _NO_NETWORKS
            for subnet in _list_known_networks(list_node_addresses(node), networks, pools):
                names.setdefault(subnet, []).append(node.display_name)
    return names


@lru_cache(maxsize=1 << 14)
def _list_known_networks(
    addresses: tuple[str, ...], networks: HostNetworks, pools: tuple[str, ...]
) -> frozenset[str]:
    routes = (r for r in networks.routes if not any(contains(r, pool) for pool in pools))
    hosts = (_normalize(address) for address in addresses if guess_address_block(address))
    return frozenset((*networks.subnets, *routes, *hosts))


@lru_cache(maxsize=1 << 14)
def _guess_neighbour_networks(addresses: tuple[str, ...], networks: HostNetworks) -> frozenset[str]:
    """Return the networks that probably contain a node's neighbouring hosts.

    Some cloud providers give a node a /32 address, and a network wider than /16 may be too large to
    avoid entirely. In both cases, the neighbours are most likely in the /16 of the node's address.
    """
    host_addresses = [
        subnet.removesuffix("/32") for subnet in networks.subnets if subnet.endswith("/32")
    ]
    wide_subnets = [
        subnet
        for subnet in (*networks.subnets, *networks.routes)
        if get_prefix_length(subnet) < _WIDE_PREFIX_LENGTH
    ]
    neighbour_networks = set()
    for address in (*addresses, *host_addresses):
        if block := guess_address_block(address):
            neighbour_networks.add(block)
            if ":" not in address and (address in host_addresses or overlaps(block, wide_subnets)):
                neighbour_networks.add(
                    str(ip_network((address, _WIDE_PREFIX_LENGTH), strict=False))
                )
    return frozenset(neighbour_networks)


def _list_overlay_subnets(network: Network) -> list[str]:
    """Return an overlay's subnets; [] for other drivers, since macvlan is meant to share a LAN."""
    is_overlay = network.driver_state.Name == OVERLAY
    return list_subnets([network]) if is_overlay and not network.is_removed else []


def _normalize(subnet: str) -> str:
    return str(parse_cidr(subnet))
