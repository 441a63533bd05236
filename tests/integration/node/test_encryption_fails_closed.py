"""An encrypted network stays closed when other programs flush the host's ruleset or IPsec state.

No keeper runs unless a test starts one, so the nodes behave as if their daemons were away. The
tests that need IPsec ESP run in `make test-vm`.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator

import pytest

from engine.overlay.core.esp import NAMESPACE_TABLE, namespace_filter_script
from engine.overlay.doctor import diagnose
from engine.overlay.encryption import set_keys
from engine.overlay.networks import put_overlay
from tests.integration.node.frame_kinds import unexpected_frames
from tests.integration.node.overlay_encryption import (
    build_vxlan_payload,
    make_keys,
    run_keeper,
    send_continuously,
    serve_echo,
    start_containers,
)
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
)
from tests.integration.node.packet_capture import capture_packets, needs_esp
from tests.support.waiting import wait_until

_PLAIN = "net2aaaaaaaaaaaaaaaaaaaaa"


@pytest.fixture
def nodes() -> Iterator[list[OverlayNode]]:
    """Yield two nodes without a network."""
    with overlay_nodes(2) as created:
        yield created


def send(node: OverlayNode, payload: bytes) -> None:
    """Send a datagram from container a to container b."""
    node.inside("a", lambda: send_unfragmented(("10.0.7.3", 7000), payload))


def send_marker(sender: OverlayNode, target: OverlayNode, frames: list[str]) -> set[str]:
    """Wait until the capture has seen all earlier packets; return those that are not ESP."""
    family = socket.AF_INET6 if ":" in target.address else socket.AF_INET
    with in_namespace(sender.netns_path, lambda: socket.socket(family, socket.SOCK_DGRAM)) as udp:
        udp.sendto(b"", (target.address, 9))
    wait_until(lambda: any(frame.endswith("port 9") for frame in frames), "the marker")
    before = frames[: next(i for i, frame in enumerate(frames) if frame.endswith("port 9"))]
    return unexpected_frames(before)


def count_dropped(node: OverlayNode) -> int:
    """Return how many frames the table in the network's namespace has dropped."""
    listing = node.run_in_overlay("nft", "list", "table", "bridge", NAMESPACE_TABLE)
    return int(listing.partition("counter packets ")[2].split()[0])


def test_namespace_accepts_only_frames_that_the_host_has_tagged(nodes: list[OverlayNode]) -> None:
    """The tag must survive the tunnel on this kernel too, and ARP and NDP must be answered."""
    node1, node2 = nodes
    for node in nodes:
        node.run(put_dual_stack_network(node))
    node1.start("a", "10.0.7.2", "fd07::2")
    node2.start("b", "10.0.7.3", "fd07::3")
    node1.set_members({"b": member(node2, "b", "10.0.7.3", "fd07::3")})
    node2.set_members({"a": member(node1, "a", "10.0.7.2", "fd07::2")})
    path = node2.overlay.namespaces.path(NET)
    node2.run(node2.overlay.nft.run(NET, path, namespace_filter_script()))

    with receive_datagrams(node2, "b") as receive, serve_name(node2, "b"):
        send(node1, b"untagged")
        wait_until(lambda: count_dropped(node2) == 1, "the frame to be dropped")
        rule = "type filter hook input priority 0; udp dport 4789 meta priority set 0x5ce90001;"
        node2.run_on_host("nft", f"table inet tag {{ chain input {{ {rule} }}; }}")
        send(node1, b"tagged")

        assert receive(5) == b"tagged"
        assert fetch_name(node1, "a", "10.0.7.3") == fetch_name(node1, "a", "fd07::3") == "b"


async def put_dual_stack_network(node: OverlayNode) -> None:
    """Give a node an unencrypted network with both IP versions."""
    subnets = ("10.0.7.0/24", 4097), ("fd07::/64", 4098)
    await put_overlay(node.overlay, network(node.address, NET, *subnets))


@needs_esp
@pytest.mark.parametrize("version", [4, 6])
def test_flushes_never_let_cleartext_out(nodes: list[OverlayNode], version: int) -> None:
    node1, node2 = nodes
    for node in nodes if version == 6 else ():
        node.address = node.address6
    start_containers(nodes)
    policy = ("src", node1.address, "dst", node2.address, "proto", "udp", "dport", "4789")

    with capture_packets(node1.netns_path) as frames, receive_datagrams(node2, "b") as receive:
        node1.run_on_host("nft", "flush", "ruleset")
        send(node1, b"still encrypted")
        assert receive(5) == b"still encrypted"

        node1.run_on_host("ip", "xfrm", "state", "flush")
        send(node1, b"no state")
        mark = ("mark", "0x1000", "mask", "0x1000")
        node1.run_on_host("ip", "xfrm", "policy", "delete", *policy, "dir", "out", *mark)
        send(node1, b"no policy for the peer")

        node1.run(node1.overlay.encryption.require_encryption({4097}, {4789}))
        node1.run_on_host("ip", "xfrm", "policy", "flush")
        send(node1, b"no policy at all")

        assert send_marker(node1, node2, frames) == set()


@needs_esp
def test_flush_lets_no_cleartext_in(nodes: list[OverlayNode]) -> None:
    node1, node2 = nodes
    start_containers(nodes)

    def forge() -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
            sender.sendto(build_vxlan_payload(b"forged"), (node2.address, 4789))

    with receive_datagrams(node2, "b") as receive:
        node1.run_on_host("nft", "flush", "ruleset")
        node2.run_on_host("nft", "flush", "ruleset")
        node2.run_on_host("ip", "xfrm", "policy", "flush")
        in_namespace(node1.netns_path, forge)
        wait_until(lambda: count_dropped(node2) == 1, "the forged frame to be dropped")
        node2.run(node2.overlay.encryption.require_encryption({4097}, {4789}))
        send(node1, b"true")

        assert receive(5) == b"true"


@needs_esp
def test_plain_network_between_the_same_nodes_stays_plain(nodes: list[OverlayNode]) -> None:
    node1, node2 = nodes
    start_containers(nodes)
    for node in nodes:
        record = network(node.address, _PLAIN, ("10.0.8.0/24", 4098), name="plain")
        node.run(put_overlay(node.overlay, record))
    node1.start("c", "10.0.8.2", net=_PLAIN)
    node2.start("d", "10.0.8.3", net=_PLAIN)
    node1.set_members({"d": member(node2, "d", "10.0.8.3")}, net=_PLAIN)
    node2.set_members({"c": member(node1, "c", "10.0.8.2")}, net=_PLAIN)

    with capture_packets(node1.netns_path) as frames, serve_name(node2, "d"):
        assert fetch_name(node1, "c", "10.0.8.3") == "d"
        assert send_marker(node1, node2, frames) == {"vxlan 4098"}


@needs_esp
def test_node_of_0_3_0_is_a_peer_and_its_kernel_state_is_adopted(nodes: list[OverlayNode]) -> None:
    """That release had the same states, policies and filter, and nothing else."""
    node1, node2 = nodes
    start_containers(nodes)
    node1.run_in_overlay("nft", "delete", "table", "bridge", NAMESPACE_TABLE)
    node1.run_on_host("nft", "delete", "table", "inet", "skep-esp-tag")
    node1.run_on_host("ip", "xfrm", "policy", "deleteall", "action", "block")

    traffic = serve_echo(node2, "b"), send_continuously(node1, "a", "10.0.7.3")
    with capture_packets(node1.netns_path) as frames:
        with traffic[0], traffic[1] as echoes:
            wait_until(lambda: len(echoes) > 5, "some echoes")
            node1.restart(["a"])
            count = len(echoes)
            wait_until(lambda: len(echoes) > count + 5, "more echoes")
        with receive_datagrams(node2, "b") as receive:
            node1.run_on_host("nft", "flush", "ruleset")
            send(node1, b"still encrypted")
            assert receive(5) == b"still encrypted"

        assert send_marker(node1, node2, frames) == set()
    assert echoes == [number.to_bytes(4) for number in range(len(echoes))]


@needs_esp
def test_keeper_restores_ipsec_with_and_without_the_managers_keys(nodes: list[OverlayNode]) -> None:
    node1, node2 = nodes
    start_containers(nodes)

    def read_state() -> list[str]:
        lines = node1.run_on_host("sh", "-c", "ip xfrm state; ip xfrm policy; nft list tables")
        return sorted(line for line in lines.splitlines() if "anti-replay" not in line)

    def flush_each_and_connect() -> None:
        for command in ("ip xfrm state flush", "ip xfrm policy flush", "nft flush ruleset"):
            before = read_state()
            node1.run_on_host(*command.split())
            wait_until(lambda before=before: read_state() == before, f"the repair of {command}")
            assert fetch_name(node1, "a", "10.0.7.3") == "b"

    with capture_packets(node1.netns_path) as frames, serve_name(node2, "b"):
        node1.restart(["a"])
        with run_keeper(node1) as keeper:
            flush_each_and_connect()
            exchange_members(node1, node2)
            node1.run(set_keys(node1.overlay, make_keys(2)))
            flush_each_and_connect()
            assert keeper.list_problems() == []

        assert send_marker(node1, node2, frames) == set()
    assert node1.run(diagnose(node1.overlay)) == []
