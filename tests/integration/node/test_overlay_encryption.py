"""Encrypted overlay networks on the real kernel: no cleartext, no packet loss and no leaks.

The tests need IPsec ESP. `make test-vm` runs them on a kernel that has it.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator

import pytest

from engine.overlay.core.overlay import EncryptionUnavailable
from engine.overlay.doctor import diagnose
from engine.overlay.encryption import set_keys
from tests.integration.node.frame_kinds import unexpected_frames
from tests.integration.node.overlay_encryption import (
    _VNI,
    build_vxlan_payload,
    make_keys,
    send_continuously,
    serve_echo,
    start_containers,
)
from tests.integration.node.overlay_harness import (
    NET,
    OverlayNode,
    fetch_name,
    in_namespace,
    member,
    overlay_nodes,
    receive_datagrams,
    send_unfragmented,
    serve_name,
)
from tests.integration.node.packet_capture import capture_packets, needs_esp, needs_no_esp
from tests.support.waiting import wait_until

_MTU = 1416


@pytest.fixture
def pair() -> Iterator[list[OverlayNode]]:
    """Yield two nodes with containers a and b on an encrypted network, and its keys."""
    with overlay_nodes(2) as nodes:
        start_containers(nodes)
        yield nodes


@needs_esp
def test_traffic_between_nodes_is_only_esp(pair: list[OverlayNode]) -> None:
    """The test includes packets of the full MTU."""
    node1, node2 = pair

    with (
        capture_packets(node1.netns_path) as frames,
        serve_name(node2, "b"),
        receive_datagrams(node2, "b") as receive,
    ):
        assert fetch_name(node1, "a", "10.0.7.3") == "b"
        node1.inside("a", lambda: send_unfragmented(("10.0.7.3", 7000), bytes(_MTU - 28)))
        assert len(receive(5)) == _MTU - 28
        wait_until(lambda: frames.count("esp") > 4, "captured packets")

    assert unexpected_frames(frames) == set()
    assert node1.run(diagnose(node1.overlay)) == []


@needs_esp
def test_tunnels_over_ipv6_are_encrypted_too() -> None:
    """The MTU leaves room for the longer header."""
    with overlay_nodes(2) as nodes:
        node1, node2 = nodes
        for node in nodes:
            node.address = node.address6
        start_containers(nodes)
        with capture_packets(node1.netns_path) as frames, receive_datagrams(node2, "b") as receive:
            node1.inside("a", lambda: send_unfragmented(("10.0.7.3", 7000), bytes(1396 - 28)))
            assert len(receive(5)) == 1396 - 28
            wait_until(lambda: "esp" in frames, "a captured packet")

        assert unexpected_frames(frames) == set()
        assert node1.run(diagnose(node1.overlay)) == []


@needs_esp
def test_cleartext_vxlan_packet_is_dropped(pair: list[OverlayNode]) -> None:
    """Any host on the underlay network, or a process on a node, could forge one."""
    node1, node2 = pair
    forged = build_vxlan_payload(b"forged")

    def forge() -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
            sender.sendto(forged, (node2.address, 4789))

    with receive_datagrams(node2, "b") as receive:
        with pytest.raises(PermissionError):
            in_namespace(node1.netns_path, forge)
        # Bypass the sender's own rules, to simulate another machine.
        node1.run_on_host("nft", "flush", "table", "inet", "skep-esp")
        in_namespace(node1.netns_path, forge)
        node1.run(_restore_guard(node1))
        node1.inside("a", lambda: send_unfragmented(("10.0.7.3", 7000), b"true"))

        assert receive(5) == b"true"
    # Control: without both of the receiver's tables, the forged packet arrives.
    node1.run_on_host("nft", "flush", "table", "inet", "skep-esp")
    node2.run_on_host("nft", "flush", "table", "inet", "skep-esp")
    node2.run_in_overlay("nft", "flush", "table", "bridge", "skep-encrypted")
    with receive_datagrams(node2, "b") as receive:
        in_namespace(node1.netns_path, forge)
        assert receive(5) == b"forged"


async def _restore_guard(node: OverlayNode) -> None:
    await node.overlay.encryption.require_encryption({_VNI}, {4789})


@needs_esp
def test_nothing_is_sent_without_keys(pair: list[OverlayNode]) -> None:
    """Traffic never falls back to cleartext while a node has no keys."""
    node1, node2 = pair
    with capture_packets(node1.netns_path) as frames, serve_name(node2, "b"):
        node1.run(set_keys(node1.overlay, []))
        with pytest.raises(OSError, match=r"timed out"):
            fetch_name(node1, "a", "10.0.7.3", timeout_s=2)

    assert unexpected_frames(frames) == set()
    assert "esp" not in frames


@needs_esp
def test_node_with_a_down_tunnel_sends_no_cleartext_icmp_error(pair: list[OverlayNode]) -> None:
    """An ICMP error quotes the rejected packet, which has been decrypted by then."""
    node1, node2 = pair
    (tunnel,) = node2.run_in_overlay("ip", "-br", "link", "show", "type", "vxlan").splitlines()
    with capture_packets(node1.netns_path) as frames, receive_datagrams(node2, "b") as receive:
        node2.run_in_overlay("ip", "link", "set", tunnel.split()[0].partition("@")[0], "down")
        node1.inside("a", lambda: send_unfragmented(("10.0.7.3", 7000), b"early"))
        wait_until(lambda: "esp" in frames, "a captured packet")
        node2.run_in_overlay("ip", "link", "set", tunnel.split()[0].partition("@")[0], "up")
        wait_until(lambda: _arrives(node1, receive), "the tunnel to be back")

    assert unexpected_frames(frames) == set()


def _arrives(sender: OverlayNode, receive: Callable[[float], bytes]) -> bool:
    sender.inside("a", lambda: send_unfragmented(("10.0.7.3", 7000), b"late"))
    try:
        return receive(0.2) == b"late"
    except TimeoutError:
        return False


@needs_esp
def test_key_rotation_loses_no_packet(pair: list[OverlayNode]) -> None:
    """In each of three rotations, one node receives the new keys before the other."""
    node1, node2 = pair
    traffic = serve_echo(node2, "b"), send_continuously(node1, "a", "10.0.7.3")
    with capture_packets(node1.netns_path) as frames, traffic[0], traffic[1] as echoes:
        for first in (2, 3, 4):
            for node in pair if first % 2 else reversed(pair):
                echo_count = len(echoes)
                node.run(set_keys(node.overlay, make_keys(first)))
                wait_until(
                    lambda echo_count=echo_count: len(echoes) > echo_count + 5, "some echoes"
                )  # type: ignore[misc]

    assert echoes == [number.to_bytes(4) for number in range(len(echoes))]
    assert unexpected_frames(frames) == set()
    assert node1.run(diagnose(node1.overlay)) == []
    assert node1.run_on_host("ip", "xfrm", "state").count("proto esp") == 4


@needs_esp
def test_ipsec_state_is_removed_with_the_last_container(pair: list[OverlayNode]) -> None:
    """Removing a peer also removes its security associations."""
    node1, node2 = pair

    node1.stop("a")
    node2.set_members({"a": None})

    assert (
        node1.run_on_host("ip", "xfrm", "state") == node1.run_on_host("ip", "xfrm", "policy") == ""
    )
    assert "skep-esp" not in node1.run_on_host("nft", "list", "tables")
    assert node2.run_on_host("ip", "xfrm", "state") == ""
    policies = node2.run_on_host("ip", "xfrm", "policy")
    assert policies.count("dir out") == policies.count("action block") == 2
    assert "skep-esp" in node2.run_on_host("nft", "list", "tables")


@needs_esp
def test_restart_keeps_traffic_flowing_and_removes_crash_leftovers(
    pair: list[OverlayNode],
) -> None:
    """States and policies stay until the managers' update, or go if there are no containers."""
    node1, node2 = pair
    traffic = serve_echo(node2, "b"), send_continuously(node1, "a", "10.0.7.3")
    with capture_packets(node1.netns_path) as frames, traffic[0], traffic[1] as echoes:
        steps: list[Callable[[], None]] = [
            lambda: node1.restart(["a"]),
            lambda: node1.set_members({"b": member(node2, "b", "10.0.7.3")}, replace_all=True),
            lambda: node1.run(set_keys(node1.overlay, make_keys(2))),
        ]
        for step in steps:
            step()
            echo_count = len(echoes)
            wait_until(lambda echo_count=echo_count: len(echoes) > echo_count + 5, "some echoes")  # type: ignore[misc]

    assert echoes == [number.to_bytes(4) for number in range(len(echoes))]
    assert unexpected_frames(frames) == set()
    assert node1.run(diagnose(node1.overlay)) == []
    assert node1.run_on_host("ip", "xfrm", "state").count("proto esp") == 4

    node1.restart([])

    assert (
        node1.run_on_host("ip", "xfrm", "state") == node1.run_on_host("ip", "xfrm", "policy") == ""
    )
    assert "skep-esp" not in node1.run_on_host("nft", "list", "tables")


@needs_esp
def test_doctor_reports_external_changes_to_encryption(pair: list[OverlayNode]) -> None:
    node1, node2 = pair

    node1.run_on_host("ip", "xfrm", "policy", "flush")
    node1.run_on_host("nft", "delete", "table", "inet", "skep-esp")
    problems = node1.run(diagnose(node1.overlay))

    assert len(problems) == 2
    assert problems[0] == "encryption: tunnel 4097 accepts unencrypted packets"
    assert problems[1].startswith(
        f"encryption: packets from {node1.address} to {node2.address} port"
    )


@needs_no_esp
def test_kernel_without_esp_is_reported_and_leaks_nothing() -> None:
    """The network never silently runs unencrypted."""
    with overlay_nodes(1) as (node1,):
        node1.put_network(options={"encrypted": ""})

        with pytest.raises(EncryptionUnavailable, match=r"web_net is encrypted .* no IPsec"):
            node1.start("a", "10.0.7.2")

        assert node1.run(node1.overlay.namespaces.keys()) == set()
        assert node1.run(node1.env.links.list_namespaces()) == set()
        assert "skep-esp" not in node1.run_on_host("nft", "list", "tables")
        assert NET in {record.id for record in node1.env.store.all()}


def test_esp_support_probe_leaves_no_state() -> None:
    """The probe adds a state and deletes it immediately."""
    with overlay_nodes(1) as (node1,):
        node1.run(node1.overlay.encryption.find_missing_support(4))
        node1.run(node1.overlay.encryption.find_missing_support(6))

        assert node1.run_on_host("ip", "xfrm", "state") == ""
