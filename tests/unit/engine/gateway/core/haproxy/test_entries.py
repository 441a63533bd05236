"""The map entries of a route."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv6Address, ip_network

from hypothesis import given
from hypothesis import strategies as st

from engine.gateway.core.haproxy.entries import PROXIES, build_entries
from engine.gateway.core.haproxy.slots import RouteSlot
from engine.gateway.core.route import ProxyRoute
from skep.api.types.networking.gateway import HttpRoute


@given(st.ip_addresses(), st.integers(0, 128), st.integers(0, 127))
def test_prefixes_match_exactly_the_addresses_of_a_trusted_subnet(
    address: IPv4Address | IPv6Address, length: int, flipped_bit: int
) -> None:
    bits = address.max_prefixlen
    subnet = ip_network((address, length % (bits + 1)), strict=False)
    client = type(address)(int(address) ^ 1 << flipped_bit % bits)
    route = ProxyRoute(service_id="web", http=HttpRoute(port=80, trusted_proxies=(str(subnet),)))

    entries = build_entries(RouteSlot(number=0, serial=1, route=route))

    prefixes = tuple(key for name, key in entries if name == PROXIES)
    assert f"1/{bits // 4}/{client.packed.hex().upper()}".startswith(prefixes) == (client in subnet)
