"""Automatic subnets avoid the nodes' own networks, and overlaps are found."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.allocator.core.host_networks import (
    choose_default_pools,
    iter_shadowed_networks,
    list_avoided_subnets,
    normalize_host_networks,
)
from manager.allocator.core.networks import allocate_network, list_subnets
from manager.state.objects.node import Node
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.nodes import NodeDescription, NodeState, NodeStatus
from skep.api.types.objects import Driver
from tests.unit.manager.allocator.core.samples import CLUSTER, new_network


def new_node(address: str, **networks: str) -> Node:
    """Return a ready node; without networks, it is of an earlier release."""
    lists = {name: tuple(subnets.split()) for name, subnets in networks.items()}
    return Node(
        id=address,
        description=NodeDescription(Hostname="host"),
        status=NodeStatus(State=NodeState.READY, Addr=address),
        host_networks=HostNetworks(**lists) if lists else None,
    )


@pytest.mark.parametrize("is_ingress", [True, False])
@pytest.mark.parametrize(
    ("node", "expected"),
    [
        (new_node("192.168.1.5", subnets="192.168.1.0/24"), "10.0.0.0/24"),
        (new_node("10.0.0.1", subnets="10.0.0.0/20"), "10.0.16.0/24"),
        (new_node("10.0.0.1"), "10.0.1.0/24"),
        (new_node("203.0.113.5", subnets="10.0.0.2/32"), "10.1.0.0/24"),
        (new_node("192.168.1.5", routes="10.0.0.0/15"), "10.2.0.0/24"),
        (new_node("192.168.1.5", bridges="10.0.0.0/23"), "10.0.2.0/24"),
        (new_node("10.0.7.1", subnets="10.0.7.0/24", routes="10.0.0.0/8"), "10.1.0.0/24"),
        (new_node("10.0.0.1", subnets="10.0.0.0/8", routes="10.1.0.0/16"), "10.2.0.0/24"),
    ],
)
def test_automatic_subnet_avoids_the_node(node: Node, expected: str, is_ingress: bool) -> None:
    network = new_network("a", Ingress=is_ingress)

    allocated = allocate_network(network, [], CLUSTER, list_avoided_subnets([node]))

    assert list_subnets([allocated])[0] == expected


def test_ipv6_subnet_avoids_the_node() -> None:
    network = new_network("a", IPv6Enabled=True)
    _, first_choice = list_subnets([allocate_network(network, [], CLUSTER)])
    avoided = list_avoided_subnets([new_node("192.0.2.1", subnets=first_choice)])

    assert first_choice not in list_subnets([allocate_network(network, [], CLUSTER, avoided)])


def test_pool_that_is_the_nodes_own_network_still_gives_a_subnet() -> None:
    cluster = replace(CLUSTER, address_pools=["10.0.0.0/24"])
    avoided = list_avoided_subnets([new_node("10.0.0.1", subnets="10.0.0.0/24")])

    allocated = allocate_network(new_network("a"), [], cluster, avoided)

    assert list_subnets([allocated]) == ["10.0.0.0/24"]


@pytest.mark.parametrize(
    ("routes", "expected"),
    [
        (("10.0.0.0/9",), ["10.0.0.0/8"]),
        (("10.0.0.0/8",), ["172.16.0.0/16", "198.18.0.0/15"]),
        (("10.0.0.0/9", "10.128.0.0/9", "172.16.0.0/12"), ["198.18.0.0/15"]),
    ],
)
def test_new_swarm_leaves_a_default_pool_that_is_all_routed(
    routes: tuple[str, ...], expected: list[str]
) -> None:
    assert choose_default_pools(HostNetworks(routes=routes)) == expected


@pytest.mark.parametrize(
    ("node", "driver", "expected"),
    [
        (new_node("10.0.1.5", subnets="10.0.0.0/16"), "overlay", ["10.0.0.0/16"]),
        (new_node("10.0.1.5"), "overlay", ["10.0.1.5/32"]),
        (new_node("192.0.2.1", routes="10.0.1.128/25"), "overlay", ["10.0.1.128/25"]),
        (new_node("192.0.2.1", routes="10.0.0.0/8"), "overlay", []),
        (new_node("10.0.2.5", subnets="10.0.2.5/32"), "overlay", []),
        (new_node("10.0.1.5", subnets="10.0.1.0/24"), "macvlan", []),
    ],
)
def test_only_real_overlaps_of_overlays_are_found(
    node: Node, driver: str, expected: list[str]
) -> None:
    network = new_network("a", "10.0.1.0/24", DriverConfiguration=Driver(Name=driver))
    allocated = allocate_network(network, [], CLUSTER)

    hidden = iter_shadowed_networks([allocated], [node], CLUSTER.address_pools)

    assert [overlap.host_network for overlap in hidden] == expected


@pytest.mark.parametrize("subnets", [("eth0",), ("fe80::%eth0/64",), ("10.0.0.0/24",) * 65])
def test_invalid_report_is_rejected(subnets: tuple[str, ...]) -> None:
    with pytest.raises(ValueError, match=r"network|zone"):
        normalize_host_networks(HostNetworks(subnets=subnets))
