"""Both of the kernel's interfaces list real listeners."""

import socket

import pytest

from engine.networks.adapters.listeners import iter_from_netlink, iter_from_procfs


@pytest.mark.parametrize("read", [iter_from_netlink, iter_from_procfs])
@pytest.mark.parametrize(
    ("family", "address"), [(socket.AF_INET, "127.0.0.3"), (socket.AF_INET6, "::1")]
)
def test_listener_has_its_address_and_port(read, family, address):
    with socket.create_server((address, 0), family=family) as server:
        assert server.getsockname()[:2] in [(s.address, s.port) for s in read()]


@pytest.mark.parametrize("is_dual", [True, False])
def test_netlink_tells_whether_an_ipv6_listener_accepts_ipv4(is_dual):
    with socket.create_server(("::", 0), family=socket.AF_INET6, dualstack_ipv6=is_dual) as server:
        flags = {(s.address, s.port): s.is_ipv6_only for s in iter_from_netlink()}
        assert flags[server.getsockname()[:2]] is not is_dual
