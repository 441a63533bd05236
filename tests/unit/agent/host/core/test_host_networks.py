"""The networks that a node reports."""

from agent.host.core.host_networks import build_host_networks, has_network_change
from skep.api.addresses import overlaps
from skep.api.types.cluster_networks import MAX_HOST_NETWORKS, HostNetworks


def test_bridges_loopback_and_default_routes_are_not_the_machines_networks():
    addresses = ["127.0.0.1/8", "10.0.0.9/24", "172.18.0.1/16", "fe80::1/64", "fd00:1::9/64"]
    routes = ["10.0.0.0/24", "172.18.0.2/32", "128.0.0.0/1", "10.0.0.0/8", "169.254.169.254/32"]

    assert build_host_networks(addresses, routes, ["172.18.0.0/16"]) == HostNetworks(
        subnets=("10.0.0.0/24", "fd00:1::/64"), routes=("10.0.0.0/8",), bridges=("172.18.0.0/16",)
    )


def test_large_routing_table_is_summarized():
    routes = [f"10.{second}.{third}.0/24" for second in range(8) for third in range(0, 256, 2)]

    summary = build_host_networks([], routes, []).routes

    assert len(summary) <= MAX_HOST_NETWORKS
    assert all(overlaps(route, summary) for route in routes)
    assert not overlaps("10.8.0.0/13", summary)


def test_new_bridge_needs_no_new_session():
    assert not has_network_change(HostNetworks(), HostNetworks(bridges=("172.18.0.0/16",)))
    assert has_network_change(HostNetworks(), HostNetworks(routes=("10.1.0.0/16",)))
