"""Network allocation: subnets that do not overlap, and unique VXLAN ids."""

from __future__ import annotations

from ipaddress import ip_network

import pytest
from msgspec.structs import replace

from manager.allocator.core import networks
from manager.allocator.core.networks import (
    VNI_OPTION,
    SubnetOverlaps,
    VnisExhausted,
    VniTaken,
    allocate_network,
    allocate_vnis,
    get_vnis,
    list_subnets,
    record_last_allocated,
)
from manager.state.objects.network import Network
from skep.api.addresses import PoolsExhausted
from skep.api.types.objects import Driver
from tests.unit.manager.allocator.core.samples import CLUSTER, new_network


def test_subnets_and_vxlan_ids_are_allocated_in_sequence() -> None:
    """As in Docker's swarm mode, the ingress network comes first and gets 10.0.0.0/24."""
    networks: list[Network] = []
    for name in ("ingress", "a", "b"):
        networks.append(
            allocate_network(new_network(name, Ingress=name == "ingress"), networks, CLUSTER)
        )

    ipv4 = [subnet for subnet in list_subnets(networks) if "." in subnet]
    assert ipv4 == ["10.0.0.0/24", "252.0.0.0/12", "10.0.1.0/24", "10.0.2.0/24"]
    assert [get_vnis(network) for network in networks] == [[4097, 4098, 4099], [4100], [4101]]
    assert networks[1].ipam is not None
    assert networks[1].ipam.Configs[0].Gateway == "10.0.1.1"


def test_released_subnets_and_vxlan_ids_are_not_reused_immediately() -> None:
    """Nodes may still use them. A requested subnet does not affect the sequence."""
    cluster, last = CLUSTER, []
    for name, subnets in (("a", ()), ("b", ("10.77.0.0/24",)), ("c", ()), ("d", ())):
        network = allocate_network(new_network(name, *subnets), [], cluster)
        cluster = record_last_allocated(cluster, network)
        last.append((*list_subnets([network]), *get_vnis(network)))

    assert last == [
        ("10.0.0.0/24", 4097),
        ("10.77.0.0/24", 4098),
        ("10.0.1.0/24", 4099),
        ("10.0.2.0/24", 4100),
    ]


def test_ingress_network_is_always_dual_stack() -> None:
    """Published ports must be reachable at the nodes' IPv4 and IPv6 addresses."""
    for subnets in ([], ["10.9.0.0/24"], ["fd09::/64"]):
        network = allocate_network(new_network("ingress", *subnets, Ingress=True), [], CLUSTER)

        allocated = list_subnets([network])
        assert {ip_network(subnet).version for subnet in allocated} == {4, 6}
        assert set(subnets) <= set(allocated)
        assert network.spec.IPv6Enabled


@pytest.mark.parametrize(
    ("pool", "size", "requested", "expected"),
    [
        ("192.168.9.0/26", 28, [], ["192.168.9.0/28", "252.0.0.0/12"]),
        ("252.0.0.0/11", 24, [], ["252.0.0.0/24", "252.32.0.0/12"]),
        ("240.0.0.0/4", 24, [], ["240.0.0.0/24"]),
        ("10.0.0.0/8", 24, ["10.9.0.0/24"], ["10.9.0.0/24"]),
    ],
)
def test_ingress_network_overflows_outside_the_pools_unless_its_subnet_is_given(
    pool: str, size: int, requested: list[str], expected: list[str]
) -> None:
    cluster = replace(CLUSTER, address_pools=[pool], subnet_size=size)

    network = allocate_network(new_network("ingress", *requested, Ingress=True), [], cluster)

    assert [subnet for subnet in list_subnets([network]) if "." in subnet] == expected
    assert record_last_allocated(cluster, network).last_allocated.subnet4 in ("", expected[0])


def test_each_family_gets_a_subnet_and_each_subnet_a_vxlan_id() -> None:
    dual = allocate_network(new_network("dual", IPv6Enabled=True), [], CLUSTER)
    several = allocate_network(
        new_network("several", "10.9.0.0/24", "10.9.1.0/24"), [dual], CLUSTER
    )

    first, second = list_subnets([dual])
    assert (first, second[:2], second[-4:]) == ("10.0.0.0/24", "fd", "::/64"[-4:])
    assert list_subnets([several]) == ["10.9.0.0/24", "10.9.1.0/24"]
    assert [get_vnis(network) for network in (dual, several)] == [[4097, 4098], [4099, 4100]]


def test_overlapping_subnet_and_exhausted_pool_are_rejected() -> None:
    first = allocate_network(new_network("first", "10.9.0.0/16"), [], CLUSTER)

    with pytest.raises(SubnetOverlaps):
        allocate_network(new_network("second", "10.9.7.0/24"), [first], CLUSTER)
    with pytest.raises(PoolsExhausted):
        allocate_network(
            new_network("third"), [first], replace(CLUSTER, address_pools=["10.9.0.0/16"])
        )


def test_requested_vxlan_id_is_allocated_only_once() -> None:
    """Automatic allocation skips it."""
    driver = Driver(Name="overlay", Options={VNI_OPTION: "4098"})
    first = allocate_network(new_network("first", DriverConfiguration=driver), [], CLUSTER)

    assert get_vnis(first) == [4098]
    assert allocate_vnis(2, [], [first]) == [4097, 4099]
    with pytest.raises(VniTaken):
        allocate_network(new_network("second", DriverConfiguration=driver), [first], CLUSTER)


def test_vxlan_ids_wrap_around_and_can_be_exhausted(monkeypatch: pytest.MonkeyPatch) -> None:
    """The 24-bit range is reduced to two ids here."""
    monkeypatch.setattr(networks, "LAST_VNI", networks.FIRST_VNI + 1)
    full = [allocate_network(new_network("a"), [], CLUSTER)]
    assert allocate_vnis(2, [], [], after=networks.LAST_VNI - 1) == [
        networks.LAST_VNI,
        networks.FIRST_VNI,
    ]

    assert allocate_vnis(1, [], full) == [networks.FIRST_VNI + 1]
    with pytest.raises(VnisExhausted):
        allocate_vnis(2, [], full)


def test_bridge_without_a_subnet_gets_no_allocation() -> None:
    """Each node chooses a subnet."""
    unallocated = new_network("local", DriverConfiguration=Driver(Name="bridge"), Scope="swarm")

    network = allocate_network(unallocated, [], CLUSTER)

    assert (network.driver_state.Name, network.ipam) == ("bridge", None)
