"""A deploy's warning about a network that differs from the file."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from skep.api.types.networks import IPAM, IPAMConfig, NetworkCreateRequest
from tests.unit.manager.stacks.harness import service, stack


def with_subnet(subnet):
    ipam = IPAM(Config=[IPAMConfig(Subnet=subnet)] if subnet else [])
    network = NetworkCreateRequest(Name="shop_default", IPAM=ipam)
    return replace(stack(service("web")), Networks=[network])


@pytest.mark.parametrize(("subnet", "is_warned"), [("", False), ("10.9.0.0/24", True)])
def test_network_differs_only_from_a_subnet_that_the_file_names(shop, subnet, is_warned) -> None:
    shop.deploy(with_subnet("10.8.0.0/24"))

    warnings = shop.plan(with_subnet(subnet)).Warnings

    assert any("a network cannot change" in warning for warning in warnings) == is_warned
