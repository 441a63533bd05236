"""Allocation of subnets and addresses."""

from __future__ import annotations

from ipaddress import ip_address, ip_network

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.api.addresses import (
    AddressOutside,
    AddressTaken,
    PoolsExhausted,
    Subnet,
    SubnetFull,
    find_free_subnet,
    first_address,
    overlaps,
)
from skep.api.errors import InvalidArgument


def test_allocate_returns_lowest_free_address_except_gateway() -> None:
    subnet = Subnet("172.17.0.0/16", reserved=["172.17.0.1"])

    assert [subnet.allocate() for _ in range(3)] == ["172.17.0.2", "172.17.0.3", "172.17.0.4"]

    subnet.release("172.17.0.3")
    assert subnet.allocate() == "172.17.0.3"


def test_full_subnet_raises_subnet_full() -> None:
    """A /30 has one address beside the gateway."""
    subnet = Subnet("10.0.0.0/30", reserved=["10.0.0.1"])
    subnet.allocate()

    with pytest.raises(SubnetFull, match="no available IPv4 addresses"):
        subnet.allocate()


def test_the_gateway_is_never_released() -> None:
    """A record that names it by mistake does not free it."""
    subnet = Subnet("10.0.0.0/29", reserved=["10.0.0.1"])

    subnet.release("10.0.0.1")

    assert subnet.allocate() == "10.0.0.2"


def test_ip_range_limits_allocate_but_not_claim() -> None:
    """Source: Engine API, IPAMConfig."""
    subnet = Subnet("10.0.0.0/16", ip_range="10.0.5.0/24", reserved=["10.0.0.1"])

    assert subnet.allocate() == "10.0.5.0"
    assert subnet.claim("10.0.9.9") == "10.0.9.9"


@pytest.mark.parametrize("address", ["10.0.0.0", "10.0.0.255", "10.0.1.1"])
def test_address_outside_subnet_cannot_be_claimed(address: str) -> None:
    """Neither can the network and broadcast addresses."""
    with pytest.raises(AddressOutside):
        Subnet("10.0.0.0/24").claim(address)


@pytest.mark.parametrize("address", ["", "x", "10.0.0", "fd00::1", "10.0.0.256", "10.0.0.1/24"])
def test_a_malformed_address_is_refused(address: str) -> None:
    with pytest.raises(InvalidArgument, match="invalid IPv4 address"):
        Subnet("10.0.0.0/24").claim(address)


def test_huge_ipv6_subnet_is_not_enumerated() -> None:
    subnet = Subnet("fd00::/64", reserved=["fd00::1"])

    assert subnet.allocate() == "fd00::2"


@given(
    st.integers(24, 30),
    st.lists(st.tuples(st.booleans(), st.integers(0, 300)), max_size=200),
)
def test_no_address_is_allocated_twice(length: int, steps: list[tuple[bool, int]]) -> None:
    """Allocations, claims and releases may come in any order."""
    network = ip_network(f"10.1.0.0/{length}")
    subnet = Subnet(str(network), reserved=[first_address(str(network))])
    allocated: list[str] = []
    for is_acquiring, number in steps:
        if is_acquiring and number % 3:
            try:
                address = subnet.allocate()
            except SubnetFull:
                assert len(allocated) == network.num_addresses - 3
                continue
        elif is_acquiring:
            try:
                address = subnet.claim(str(network[number % network.num_addresses]))
            except (AddressTaken, AddressOutside):
                continue
        else:
            if allocated:
                subnet.release(allocated.pop(number % len(allocated)))
            continue
        assert address not in allocated
        assert ip_address(address) in network
        allocated.append(address)


def test_the_first_pool_that_overlaps_nothing_is_chosen() -> None:
    """A bridge of another engine at 172.17 moves ours to 172.18."""
    pools = [("172.17.0.0/16", 16), ("172.18.0.0/16", 16), ("192.168.0.0/16", 20)]

    assert find_free_subnet(pools, ["172.17.0.0/16", "10.0.0.0/8"]) == "172.18.0.0/16"
    assert find_free_subnet(pools, ["172.16.0.0/12", "192.168.1.0/24"]) == "192.168.16.0/20"
    assert find_free_subnet(pools, [], after="172.18.0.0/16") == "192.168.0.0/20"
    assert (
        find_free_subnet(pools, ["192.168.240.0/20"], after="192.168.224.0/20") == "172.17.0.0/16"
    )
    assert find_free_subnet(pools, [], after="10.0.0.0/24") == "172.17.0.0/16"
    with pytest.raises(PoolsExhausted):
        find_free_subnet(pools, ["0.0.0.0/1", "128.0.0.0/1"])


def test_overlap_needs_the_same_family() -> None:
    """IPv4 and IPv6 subnets do not overlap, even if their numbers do."""
    assert overlaps("10.0.0.0/8", ["10.1.2.3/32"])
    assert not overlaps("::/0", ["0.0.0.0/0"])


def test_usage_counts_used_and_available_addresses() -> None:
    """Network, broadcast, gateway and container are in use; three of the range are free."""
    subnet = Subnet("10.0.0.0/24", "10.0.0.128/30", ["10.0.0.1"])
    subnet.allocate()

    assert subnet.usage() == (4, 3)
