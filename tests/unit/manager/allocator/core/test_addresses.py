"""Address allocation: addresses are unique, and released ones are reused last."""

from __future__ import annotations

import cProfile
import pstats

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from manager.allocator.core.addresses import AddressAllocator, AddressesExhausted, NetworkGone
from manager.state.objects.network import Network
from skep.api.addresses import AddressTaken
from skep.api.types.cluster_networks import ClusterIPAMConfig, IPAMOptions, NetworkSpec


def network(*subnets: str, gateway: str = "") -> Network:
    """Return a network with these subnets."""
    configs = [ClusterIPAMConfig(Subnet=subnet, Gateway=gateway) for subnet in subnets]
    return Network(id="n", spec=NetworkSpec(Name="net"), ipam=IPAMOptions(Configs=configs))


@given(st.lists(st.tuples(st.sampled_from("abcdef"), st.booleans()), max_size=40))
def test_no_two_owners_share_an_address(steps: list[tuple[str, bool]]) -> None:
    addresses = AddressAllocator([network("10.0.1.0/29", gateway="10.0.1.1")])
    owned: dict[str, str] = {}

    for owner, is_allocation in steps:
        if is_allocation:
            try:
                (owned[owner],) = addresses.allocate(owner, "n")
            except AddressesExhausted:
                assert len(owned) == 5
        else:
            addresses.release(owner)
            owned.pop(owner, None)
        assert len(set(owned.values())) == len(owned)
        assert "10.0.1.1/29" not in owned.values()


def test_released_address_is_reused_last() -> None:
    """It may still be in the tables of an unreachable node."""
    addresses = AddressAllocator([network("10.0.1.0/29", gateway="10.0.1.1")])

    addresses.allocate("a", "n")
    addresses.release("a")

    assert addresses.allocate("b", "n") == ["10.0.1.3/29"]


def test_dual_stack_allocation_overflows_into_the_second_subnet() -> None:
    """All subnets of one family count as one pool."""
    addresses = AddressAllocator([network("10.0.1.0/30", "10.0.2.0/30", "fd00::/64")])

    allocated = [addresses.allocate(owner, "n") for owner in "abc"]

    assert [pair[0] for pair in allocated] == ["10.0.1.1/30", "10.0.1.2/30", "10.0.2.1/30"]
    assert [pair[1] for pair in allocated] == ["fd00::1/64", "fd00::2/64", "fd00::3/64"]


def test_owner_keeps_its_address_when_allocating_again() -> None:
    """A new leader may allocate for the same owner again."""
    addresses = AddressAllocator([network("10.0.1.0/24")])
    addresses.reserve("a", {"n": ["10.0.1.77/24"]})

    assert addresses.allocate("a", "n") == ["10.0.1.77/24"]
    with pytest.raises(NetworkGone):
        addresses.allocate("a", "other")


def test_requested_address_is_allocated_only_once() -> None:
    """It may be outside the dynamic range, but it cannot be the gateway."""
    addresses = AddressAllocator([network("10.0.1.0/24", gateway="10.0.1.1")])

    assert addresses.allocate("a", "n", ["10.0.1.77"]) == ["10.0.1.77/24"]
    for taken in ("10.0.1.77", "10.0.1.1"):
        with pytest.raises(AddressTaken):
            addresses.allocate("b", "n", [taken])
    addresses.release("a")
    assert addresses.allocate("b", "n", ["10.0.1.77"]) == ["10.0.1.77/24"]


def test_allocation_costs_the_same_however_many_networks_the_owner_has() -> None:
    addresses = AddressAllocator(replace(network("10.0.1.0/29"), id=str(n)) for n in range(100))

    def count_calls(network_id: int) -> int:
        with cProfile.Profile() as profile:
            addresses.allocate("gateway", str(network_id))
        return pstats.Stats(profile).total_calls

    counts = [count_calls(network_id) for network_id in range(100)]

    assert counts[-1] == counts[1]
