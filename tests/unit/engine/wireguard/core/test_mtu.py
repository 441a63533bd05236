"""The MTU of the interface and of its routes."""

import pytest

from engine.wireguard.core.mtu import compute_link_mtu, compute_route_mtu


@pytest.mark.parametrize(
    ("underlay", "version", "expected"),
    [(1500, 4, 1440), (1500, 6, 1420), (9000, 4, 1440), (1400, 4, 1340), (576, 4, 1008)],
)
def test_link_mtu_is_that_of_the_underlay_less_the_overhead(underlay, version, expected):
    assert compute_link_mtu(underlay, version) == expected


@pytest.mark.parametrize(
    ("measured", "expected"), [([], 1420), ([1420, 1440], 1420), ([1420, 1340], 1328)]
)
def test_route_mtu_follows_the_narrowest_path_and_allows_for_padding(measured, expected):
    assert compute_route_mtu(1420, measured) == expected
