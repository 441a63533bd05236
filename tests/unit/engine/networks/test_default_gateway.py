"""The choice of the default gateway, and the DNS view of a container."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from engine.networks.default_gateway import (
    choose_gateways,
    select_port_mapping_endpoint,
    sort_by_priority,
)
from engine.networks.dns_names import build_dns_entries, build_dns_names, build_dns_view
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from skep.api.types.networks import EndpointSettings


def pair(
    name: str, *, priority: int = 0, internal: bool = False, ipv6: str = "", bridge: bool = True
) -> tuple[NetworkRecord, EndpointRecord]:
    """Return a network and an endpoint on it with the gateway <name>4 and, if given, IPv6."""
    network = NetworkRecord(
        id=f"id-{name}",
        name=name,
        driver="bridge" if bridge else "macvlan",
        created_ns=1,
        bridge=f"br-{name}" if bridge else "",
        internal=internal,
    )
    settings = EndpointSettings(
        GwPriority=priority,
        Gateway=f"{name}4",
        IPAddress=f"{name}-v4",
        IPv6Gateway=ipv6,
        GlobalIPv6Address=ipv6,
        EndpointID=f"ep-{name}",
        DNSNames=None if name == "bridge" else ["web", name],
    )
    return network, EndpointRecord(
        network_id=network.id, network_name=name, link="", name="eth0", settings=settings
    )


def test_gateway_order_is_internal_last_then_priority_then_name() -> None:
    """Docker 28 uses the same order."""
    pairs = [pair("inner", internal=True, priority=9), pair("b"), pair("a"), pair("z", priority=1)]

    assert [network.name for network, _ in sort_by_priority(pairs)] == ["z", "a", "b", "inner"]


def test_each_ip_family_has_its_own_gateway() -> None:
    """The first network may have no IPv6."""
    default_gateways = choose_gateways([pair("a"), pair("b", ipv6="fd00::1")])

    assert {family: network.name for family, (network, _) in default_gateways.items()} == {
        4: "a",
        6: "b",
    }


def test_internal_network_has_no_default_route_and_no_published_ports() -> None:
    default_gateways = choose_gateways([pair("inner", internal=True)])

    assert default_gateways == {}
    assert select_port_mapping_endpoint(default_gateways).settings.EndpointID == ""


def test_only_bridge_networks_publish_ports() -> None:
    """A container on macvlan is reached at its own address."""
    assert (
        select_port_mapping_endpoint(
            choose_gateways([pair("mv", bridge=False)])
        ).settings.EndpointID
        == ""
    )
    assert select_port_mapping_endpoint(choose_gateways([pair("a")])).settings.IPAddress == "a-v4"


def test_dns_names_are_unique_and_start_with_the_container_name() -> None:
    """The default hostname equals the short id."""
    assert build_dns_names("c" * 64, "web", "c" * 12, ["db", "web"]) == ["web", "db", "c" * 12]


def test_default_bridge_has_no_dns_names_but_forwards_queries() -> None:
    bridge, inner = pair("bridge"), pair("inner", internal=True)
    record = SandboxRecord(container_id="c1", container_name="web", endpoints=[bridge[1], inner[1]])

    view = build_dns_view(record, {network.id: network for network in (bridge[0], inner[0])})

    assert view.networks == (("id-inner", "inner"),)
    assert view.may_forward
    assert set(build_dns_entries(record)) == {"id-inner"}


@pytest.mark.parametrize(("stack", "first"), [("shop", "shop_default"), ("", "proxy")])
def test_task_searches_the_networks_of_its_stack_first(stack, first):
    shared, own = pair("proxy"), pair("shop_default", internal=True)
    networks = [shared[0], replace(own[0], labels={"com.docker.stack.namespace": "shop"})]
    record = SandboxRecord(
        container_id="c1", container_name="web", endpoints=[shared[1], own[1]], stack=stack
    )

    view = build_dns_view(record, {network.id: network for network in networks})

    assert view.networks[0][1] == first
