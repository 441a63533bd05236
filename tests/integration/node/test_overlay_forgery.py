"""VXLAN packets that a container forges with a node's source address must not arrive."""

from __future__ import annotations

import re
import socket
import struct
from collections.abc import Iterator

import pytest

from engine.networks.core.link_names import mac_from_ipv4
from engine.overlay.doctor import diagnose
from engine.overlay.networks import remove_overlay
from skep.api.node_networks import PREDEFINED_NETWORK_IDS
from tests.integration.node.overlay_harness import (
    NET,
    OverlayNode,
    member,
    overlay_nodes,
    receive_datagrams,
)
from tests.support.waiting import wait_until

_VNI, _PORT = 4097, 4789
_UNPROTECTED = "containers can reach tunnels: tunnel_ports 4789 is missing"
_A, _C = "10.0.7.2", "10.0.7.4"


@pytest.fixture
def nodes() -> Iterator[list[OverlayNode]]:
    """Yield three nodes: members on the first and third, and bridge containers that attack."""
    with overlay_nodes(3) as nodes:
        first, second, third = nodes
        for node in nodes:
            node.put_network()
        first.start("a", _A)
        first.set_members({"a": member(None, "a", _A), "c": member(third, "c", _C)})
        second.start("stranger", net=PREDEFINED_NETWORK_IDS["bridge"])
        first.start("neighbour", net=PREDEFINED_NETWORK_IDS["bridge"])
        yield nodes


@pytest.mark.parametrize("sender", ["stranger", "neighbour"])
def test_container_cannot_spoof_a_node(nodes: list[OverlayNode], sender: str) -> None:
    """Containers have NET_RAW by default, so they can choose any source address."""
    first, second, third = nodes
    node = second if sender == "stranger" else first
    node.run_on_host("sh", "-c", "echo 0 | tee /proc/sys/net/ipv4/conf/*/rp_filter")

    with receive_datagrams(first, "a") as receive:
        node.inside(sender, lambda: _forge(third.address, first.address, b"kept back"))
        wait_until(lambda: _count_dropped(node) == 1, "the packet to be dropped")
        # Control: without the rules, the forged packet arrives.
        node.run_on_host("nft", "flush", "set", "inet", "skep", "tunnel_ports")
        assert node.run(diagnose(node.overlay)) == [_UNPROTECTED]
        node.inside(sender, lambda: _forge(third.address, first.address, b"let through"))
        assert receive(5) == b"let through"


def test_vxlan_port_is_blocked_while_overlay_networks_exist(nodes: list[OverlayNode]) -> None:
    """The block survives a daemon restart, and is lifted with the last network."""
    second = nodes[1]

    second.restart(["stranger"])
    assert second.run(diagnose(second.overlay)) == []
    second.run(remove_overlay(second.overlay, NET))

    assert "4789" not in second.run_on_host("nft", "list", "set", "inet", "skep", "tunnel_ports")


def _count_dropped(node: OverlayNode) -> int:
    """Return the number of container packets to the VXLAN port that were dropped."""
    text = node.run_on_host("nft", "list", "table", "inet", "skep")
    counters = re.findall(r"@tunnel_ports .*counter packets (\d+)", text)
    return sum(map(int, counters))


def _forge(source: str, target: str, payload: bytes) -> None:
    """Send a datagram to a's port 7000, through the tunnel, as if from c on the node `source`."""
    inner = _build_udp_packet(_C, _A, 7000, payload)
    macs = b"".join(bytes.fromhex(mac_from_ipv4(address).replace(":", "")) for address in (_A, _C))
    frame = struct.pack(">II", 0x08000000, _VNI << 8) + macs + b"\x08\x00" + inner
    with socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW) as raw:
        raw.sendto(_build_udp_packet(source, target, _PORT, frame), (target, 0))


def _build_udp_packet(source: str, target: str, port: int, payload: bytes) -> bytes:
    """Return an IPv4 packet."""
    udp = struct.pack(">HHHH", 7000, port, 8 + len(payload), 0) + payload
    addresses = socket.inet_aton(source) + socket.inet_aton(target)
    head = (
        struct.pack(">BBHHHBBH", 0x45, 0, 20 + len(udp), 0, 0, 64, socket.IPPROTO_UDP, 0)
        + addresses
    )
    total = sum(struct.unpack(">10H", head))
    total = (total & 0xFFFF) + (total >> 16)
    return head[:10] + struct.pack(">H", ~total & 0xFFFF) + head[12:] + udp
