"""Overlay networks on the real kernel: VXLAN tunnels, forwarding tables, isolation and repair."""

from __future__ import annotations

import os
import re
import socket
import struct
from collections.abc import Iterator
from pathlib import Path

import pytest

from engine.networks.adapters.netlink_socket import NetlinkSocket
from engine.networks.core.link_names import mac_from_ipv4
from engine.networks.core.tunnels import VxlanTunnel
from engine.networks.create import create
from engine.networks.inspect import inspect
from engine.overlay.core.overlay import VniInUse, VxlanPortInUse
from engine.overlay.networks import put_overlay
from engine.overlay.ports.overlay import OverlayNamespaceSpec
from skep.api.types.networks import NetworkCreateRequest
from tests.integration.cluster.lan import run
from tests.integration.node.overlay_harness import (
    NET,
    OverlayNode,
    exchange_members,
    fetch_name,
    in_namespace,
    member,
    network,
    overlay_nodes,
    receive_datagrams,
    send_unfragmented,
    serve_name,
    two_nodes,
)
from tests.support.waiting import wait_until

_NETLINK_NETFILTER, _GET_FLOWS = 12, 0x101
DUAL = (("10.0.7.0/24", 4097), ("fd07::/64", 4098))


@pytest.fixture
def pair() -> Iterator[list[OverlayNode]]:
    """Yield two nodes on the network, with container a on the first and b on the second."""
    with two_nodes() as nodes:
        yield nodes


def test_vni_of_a_removed_network_is_taken_over(pair: list[OverlayNode]) -> None:
    """Managers may reuse a removed network's VNI before a node has released it."""
    node, _ = pair
    overlays = node.overlay.namespaces
    tunnels = (VxlanTunnel("10.0.9.0/24", 5001),)

    async def take_over() -> list[set[int]]:
        specs = [
            OverlayNamespaceSpec(key=key, tunnels=tunnels, mtu=1450, local=node.address, port=4789)
            for key in ("old", "new")
        ]
        try:
            for spec in specs:
                await overlays.open(spec)
            return [await overlays.list_vnis(spec.key) for spec in specs]
        finally:
            for spec in specs:
                await overlays.close(spec.key)

    assert node.run(take_over()) == [set(), {5001}]


def test_containers_on_two_nodes_reach_each_other(pair: list[OverlayNode]) -> None:
    node1, node2 = pair
    exchange_members(node1, node2)

    with serve_name(node2, "b"), serve_name(node1, "a"):
        names = fetch_name(node1, "a", "10.0.7.3"), fetch_name(node2, "b", "10.0.7.2")

    assert names == ("b", "a")


def test_unknown_members_are_unreachable(pair: list[OverlayNode]) -> None:
    """There is no flooding, so no traffic passes without table entries."""
    node1, node2 = pair

    with serve_name(node2, "b"), pytest.raises(OSError, match=r"unreachable|No route|timed out"):
        fetch_name(node1, "a", "10.0.7.3", timeout_s=5)


def test_tunnel_traffic_from_a_node_without_members_is_dropped(pair: list[OverlayNode]) -> None:
    """VXLAN has no authentication: any host that knows the VNI could inject packets."""
    node1, node2 = pair
    node2.set_members({"a": member(node1, "a", "10.0.7.2"), "b": member(None, "b", "10.0.7.3")})

    def send(payload: bytes) -> None:
        node2.inside("b", lambda: send_unfragmented(("10.0.7.2", 7000), payload))

    with receive_datagrams(node1, "a") as receive:
        send(b"from nobody")
        wait_until(lambda: count_dropped(node1) == 1, "the datagram to be dropped")
        exchange_members(node1, node2)
        send(b"from a member")

        assert receive(3) == b"from a member"
    node1.set_members({"b": None})
    with receive_datagrams(node1, "a") as receive:
        send(b"from one that has left")
        wait_until(lambda: count_dropped(node1) == 2, "the datagram to be dropped")
        with pytest.raises(TimeoutError):
            receive(0.01)


def count_dropped(node: OverlayNode) -> int:
    """Return the number of packets that the tunnel filter dropped."""
    text = node.run_on_host("nft", "list", "table", "inet", "skep-tunnels")
    return sum(int(count) for count in re.findall(r"counter packets (\d+)", text))


def test_removed_member_leaves_no_table_entry(pair: list[OverlayNode]) -> None:
    node1, node2 = pair
    exchange_members(node1, node2)

    node1.set_members({"b": None})

    tables = node1.run(node1.overlay.namespaces.read_tables(NET))
    assert (dict(tables.neighbours), dict(tables.forwarding)) == ({}, {})


def test_full_mtu_packets_pass(pair: list[OverlayNode]) -> None:
    """The overlay's MTU leaves room for the VXLAN headers."""
    node1, node2 = pair
    exchange_members(node1, node2)

    with receive_datagrams(node2, "b") as receive:
        node1.inside("a", lambda: send_unfragmented(("10.0.7.3", 7000), bytes(1450 - 28)))

        assert len(receive(3)) == 1450 - 28


def test_overlay_namespace_is_removed_with_the_last_container(pair: list[OverlayNode]) -> None:
    """The node can recreate it immediately."""
    node1, node2 = pair
    exchange_members(node1, node2)

    node1.stop("a")
    namespaces = node1.run(node1.overlay.namespaces.keys())
    assert "skep-tunnels" not in node1.run_on_host("nft", "list", "tables")
    node1.start("c", "10.0.7.4")
    node2.set_members({"c": member(node1, "c", "10.0.7.4")})

    assert namespaces == set()
    with serve_name(node2, "b"):
        assert fetch_name(node1, "c", "10.0.7.3") == "b"


def test_daemon_restart_does_not_interrupt_traffic(pair: list[OverlayNode]) -> None:
    """The kernel state works without the daemon, and is reconciled on the managers' update."""
    node1, node2 = pair
    exchange_members(node1, node2)

    node1.restart(["a"])
    with serve_name(node2, "b"):
        before_update = fetch_name(node1, "a", "10.0.7.3")
        node1.set_members({"a": member(None, "a", "10.0.7.2")}, replace_all=True)
        with pytest.raises(OSError, match=r"unreachable|No route|timed out"):
            fetch_name(node1, "a", "10.0.7.3", timeout_s=5)

    assert before_update == "b"


def test_crash_leftovers_are_removed_at_startup(pair: list[OverlayNode]) -> None:
    """Without containers the namespace is deleted, which frees its VNIs."""
    node1, _ = pair

    node1.restart([])

    assert node1.run(node1.overlay.namespaces.keys()) == set()
    node1.start("a", "10.0.7.2")


def test_deleted_overlay_namespace_is_recreated(pair: list[OverlayNode]) -> None:
    """An administrator may have removed it while the daemon was down."""
    node1, node2 = pair
    exchange_members(node1, node2)
    node1.run(node1.overlay.namespaces.close(NET))

    node1.restart(["a"])
    exchange_members(node1, node2)

    with serve_name(node2, "b"):
        assert fetch_name(node1, "a", "10.0.7.3") == "b"


def test_br_netfilter_is_disabled_in_the_overlay_namespace(pair: list[OverlayNode]) -> None:
    """It is on by default, and would slow down every frame although there are no rules."""
    node1, _ = pair
    settings = Path("/proc/sys/net/bridge")

    def read_settings() -> dict[str, str]:
        return {path.name: path.read_text() for path in settings.glob("bridge-nf-call-*")}

    values = in_namespace(Path(node1.overlay.namespaces.path(NET)), read_settings)

    assert {"0\n"} >= {*values.values()}


def test_conflicting_vni_or_port_is_reported() -> None:
    """A foreign device with the VNI, or a process on the port, is reported and left alone.

    The failed start leaks nothing. A stale file with the namespace's name is not a conflict.
    """
    with overlay_nodes(1) as (node,):
        node.put_network()
        namespaces = node.overlay.namespaces
        file = Path(namespaces.path(NET))
        file.parent.mkdir(exist_ok=True)
        file.touch()
        foreign_vxlan = ("type", "vxlan", "id", "4097", "dstport", "4789", "local", node.address)
        node.run_on_host("ip", "link", "add", "theirs", *foreign_vxlan)
        with pytest.raises(VniInUse, match="the VXLAN id 4097 on UDP port 4789 is in use by"):
            node.start("a", "10.0.7.2")
        node.run_on_host("ip", "link", "del", "theirs")

        with in_namespace(node.netns_path, lambda: socket.socket(type=socket.SOCK_DGRAM)) as node2:
            node2.bind(("", 4789))
            with pytest.raises(VxlanPortInUse, match="UDP port 4789, which overlay networks need"):
                node.start("a", "10.0.7.2")

        assert node.run(namespaces.keys()) | node.run(node.env.links.list_namespaces()) == set()
        node.start("a", "10.0.7.2")
        assert node.run(namespaces.list_vnis(NET)) == {4097}


def test_malformed_and_forged_packets_change_no_tables(pair: list[OverlayNode]) -> None:
    """A node with members can send anything, but nothing is learned and nothing breaks."""
    node1, node2 = pair
    exchange_members(node1, node2)
    local_mac, peer_mac, unknown_mac = (
        mac_from_ipv4("10.0.7.2"),
        mac_from_ipv4("10.0.7.3"),
        "02:42:de:ad:be:ef",
    )
    broadcast = "ff:ff:ff:ff:ff:ff"
    before = list_learned(node1)
    packets = [
        *(os.urandom(size) for size in (1, 7, 8, 9, 600)),
        build_vxlan_payload(4097, local_mac, unknown_mac)[:20],
        build_vxlan_payload(9999, local_mac, peer_mac),
        *(
            build_vxlan_payload(4097, target, source)
            for target in (local_mac, peer_mac, unknown_mac, broadcast)
            for source in (local_mac, peer_mac, unknown_mac)
        ),
    ]

    with in_namespace(node2.netns_path, lambda: socket.socket(type=socket.SOCK_DGRAM)) as sender:
        for packet in packets:
            sender.sendto(packet, (node1.address, 4789))

    with serve_name(node2, "b"), serve_name(node1, "a"):
        assert fetch_name(node1, "a", "10.0.7.3") == "b"
        assert fetch_name(node2, "b", "10.0.7.2") == "a"
    assert list_learned(node1) == before


def test_tunnels_bypass_connection_tracking(pair: list[OverlayNode]) -> None:
    """Each inner connection would otherwise use two entries of the host's limited table."""
    node1, node2 = pair
    exchange_members(node1, node2)

    with serve_name(node2, "b"):
        answers = {fetch_name(node1, "a", "10.0.7.3") for _ in range(5)}

    assert answers == {"b"}
    port = struct.pack(">H", 4789)
    for node in pair:
        assert not [flow for flow in in_namespace(node.netns_path, _list_flows) if port in flow]


def _list_flows() -> list[bytes]:
    """Return the IPv4 conntrack entries of the thread's namespace."""
    connection = NetlinkSocket(_NETLINK_NETFILTER)
    try:
        return [*connection.dump(_GET_FLOWS, bytes([socket.AF_INET, 0, 0, 0]))]
    finally:
        connection.close()


def list_learned(node: OverlayNode) -> set[str]:
    """Return the FDB and neighbour entries of a node's overlay namespace."""
    return {
        *node.run_in_overlay("bridge", "fdb").splitlines(),
        *node.run_in_overlay("ip", "neigh").splitlines(),
    }


def build_vxlan_payload(vni: int, target: str, source: str) -> bytes:
    """Return a VXLAN payload that carries a frame with the experimental EtherType."""
    macs = bytes.fromhex((target + source).replace(":", ""))
    return struct.pack(">II", 0x08000000, vni << 8) + macs + b"\x88\xb5" + bytes(50)


def test_two_networks_are_isolated(pair: list[OverlayNode]) -> None:
    """The same address on another VNI belongs to another container."""
    node1, node2 = pair
    exchange_members(node1, node2)
    for node in pair:
        node.run(_put_second(node))
    node2.start("x", "10.0.7.3", net="net2")

    with serve_name(node2, "x"), pytest.raises(OSError, match=r"refused"):
        fetch_name(node1, "a", "10.0.7.3")


def test_dual_stack_overlay() -> None:
    """Each subnet has a tunnel, and neighbour discovery is proxied like ARP."""
    with overlay_nodes(2) as (node1, node2):
        for node in (node1, node2):
            node.run(_put_dual(node))
        node1.start("a", "10.0.7.2", "fd07::2")
        node2.start("b", "10.0.7.3", "fd07::3")
        node1.set_members({"b": member(node2, "b", "10.0.7.3", "fd07::3")})
        node2.set_members({"a": member(node1, "a", "10.0.7.2", "fd07::2")})

        with serve_name(node2, "b"):
            names = fetch_name(node1, "a", "10.0.7.3"), fetch_name(node1, "a", "fd07::3")

    assert names == ("b", "b")


def test_external_traffic_leaves_through_docker_gwbridge() -> None:
    """A container of a network that is not internal gets a hidden endpoint on a bridge."""
    with overlay_nodes(1) as (node1,):
        node1.run(_put_external(node1))
        node1.start("a", "10.0.7.2")

        path = node1.env.links.namespace_path("a")
        routes = run("nsenter", f"--net={path}", "ip", "route", "show", "default")
        sandbox = node1.env.store.sandbox("a")
        accept_ra = node1.run_on_host("cat", "/proc/sys/net/ipv6/conf/eth0/accept_ra")

    assert "dev eth1" in routes
    # The host now forwards IPv6, but still accepts router advertisements.
    assert accept_ra == "2\n"
    assert sandbox is not None
    assert [endpoint.network_name for endpoint in sandbox.endpoints if endpoint.is_hidden] == [
        "docker_gwbridge"
    ]


def test_local_network_wins_a_name_clash_with_an_overlay() -> None:
    """The overlay network is still found by its id."""
    with overlay_nodes(1) as (node1,):
        local = node1.run(create(node1.env, NetworkCreateRequest(Name="web_net")))
        node1.put_network()

        assert node1.run(inspect(node1.env, "web_net")).Id == local.Id
        assert node1.run(inspect(node1.env, NET)).Scope == "swarm"


async def _put_dual(node: OverlayNode) -> None:
    await put_overlay(node.overlay, network(node.address, NET, *DUAL))


async def _put_second(node: OverlayNode) -> None:
    await put_overlay(
        node.overlay, network(node.address, "net2", ("10.0.7.0/24", 4200), name="other_net")
    )


async def _put_external(node: OverlayNode) -> None:
    await put_overlay(node.overlay, network(node.address, internal=False))
