"""Address spoofing by a container on an overlay network must have no effect.

Containers have NET_RAW by default, so they can send any frame. With NET_ADMIN they can also assign
themselves any address.
"""

from __future__ import annotations

import json
import re
import socket
import struct
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from ipaddress import ip_address

import pytest

from engine.networks.core.link_names import mac_from_ipv4
from engine.overlay.core.source_filter import derive_link_local
from engine.overlay.doctor import diagnose
from engine.overlay.networks import put_overlay
from tests.integration.cluster.lan import run
from tests.integration.node.overlay_harness import (
    NET,
    OverlayNode,
    fetch_name,
    member,
    network,
    overlay_nodes,
    receive_datagrams,
    serve_name,
)
from tests.support.waiting import wait_until

SUBNETS = ("10.0.7.0/24", 4097), ("fd07::/64", 4098)
A, ATTACKER, B = ("10.0.7.2", "fd07::2"), ("10.0.7.9", "fd07::9"), ("10.0.7.3", "fd07::3")
IP, ARP, IP6, TAGGED = b"\x08\x00", b"\x08\x06", b"\x86\xdd", b"\x81\x00\x00\x00"

Claim = Callable[[str, str], bytes]
"""Builds a frame to a MAC that claims an address for the attacker."""


@pytest.fixture(scope="module")
def nodes() -> Iterator[list[OverlayNode]]:
    """Yield two nodes: a and the attacker are on the first, and b is on the second."""
    with overlay_nodes(2) as nodes:
        node1, node2 = nodes
        for node in nodes:
            node.run(put_overlay(node.overlay, network(node.address, NET, *SUBNETS)))
        node1.start("a", *A)
        node1.start("attacker", *ATTACKER)
        node2.start("b", *B)
        _exchange_members(nodes)
        yield nodes


@pytest.fixture(params=["guarded", "open"])
def is_guarded(request: pytest.FixtureRequest, nodes: list[OverlayNode]) -> Iterator[bool]:
    """Yield whether the filter table exists. As a control, the attacks succeed without it."""
    if request.param == "guarded":
        yield True
        return
    for node in nodes:
        node.run_in_overlay("nft", "delete", "table", "bridge", "skep-sources")
    yield False
    for node in nodes:
        node.run(
            node.harness.restart(
                [sandbox.container_id for sandbox in node.env.store.all_sandboxes()]
            )
        )
        _exchange_members(nodes)


def _exchange_members(nodes: list[OverlayNode]) -> None:
    node1, node2 = nodes
    node1.set_members({"b": member(node2, "b", *B)})
    node2.set_members(
        {"a": member(node1, "a", *A), "attacker": member(node1, "attacker", *ATTACKER)}
    )


def build_frame(
    to: str, kind: bytes, content: bytes, source: str = mac_from_ipv4(ATTACKER[0])
) -> bytes:
    """Return an Ethernet frame."""
    return _mac(to) + _mac(source) + kind + content


def arp(to: str, address: str) -> bytes:
    """Return a gratuitous ARP frame that claims an address for the attacker."""
    return build_frame(to, ARP, _arp(to, address))


def ieee802_arp(to: str, address: str) -> bytes:
    """Return the same claim with the IEEE 802 hardware type, which receivers also accept."""
    return build_frame(to, ARP, b"\0\6" + _arp(to, address)[2:])


def advertisement(to: str, address: str) -> bytes:
    """Return a neighbour advertisement, from the attacker's own address, with a false claim."""
    return build_frame(to, IP6, _advertisement(address))


def hidden_advertisement(to: str, address: str) -> bytes:
    """Return the same advertisement behind a hop-by-hop header, which hides it from filters."""
    plain = _advertisement(address)
    head = struct.pack(">IHBB", 0x60000000, len(plain) - 32, 0, 255) + plain[8:40]
    return build_frame(to, IP6, head + b"\x3a\0\1\4\0\0\0\0" + plain[40:])


@pytest.mark.parametrize(
    ("claim", "family"),
    [
        (arp, 0),
        (ieee802_arp, 0),
        (advertisement, 1),
        (hidden_advertisement, 1),
    ],
)
def test_arp_and_ndp_poisoning_has_no_effect(
    nodes: list[OverlayNode], claim: Claim, family: int, *, is_guarded: bool
) -> None:
    """Neither local nor remote containers update their neighbour tables."""
    node1, node2 = nodes
    victims = (node1, "a", A, B), (node2, "b", B, A)
    for node, name, _, _ in victims:
        _run_in(node, name, "ip", "neigh", "flush", "all")
    for node, name, _, peer in victims:
        with serve_name(*((node2, "b") if name == "a" else (node1, "a"))):
            fetch_name(node, name, peer[family])
    before = _count_dropped(node1)

    for _, _, own, peer in victims:
        _send_frame(node1, claim(mac_from_ipv4(own[0]), peer[family]))
    if is_guarded:
        wait_until(lambda: _count_dropped(node1) == before + 2, "both claims to be dropped")

    for node, name, _, peer in victims:
        # The VXLAN device proxies ARP, so only advertisements cross the tunnel.
        is_fooled = not is_guarded and (node is node1 or family == 1)
        expected_mac = mac_from_ipv4(ATTACKER[0] if is_fooled else peer[0])
        wait_until(
            lambda at=node, name=name, peer=peer, mac=expected_mac: (  # type: ignore[misc] # bound
                _neighbour_mac(at, name, peer[family]) == mac
            ),
            f"{name} to have the expected neighbour entry",
        )


def test_vlan_tag_does_not_hide_a_spoofed_claim(nodes: list[OverlayNode]) -> None:
    """Kernels with VLAN support strip a VLAN 0 tag and process the frame."""
    node1, _ = nodes
    before = _count_dropped(node1)
    claims = (ARP + _arp(mac_from_ipv4(A[0]), B[0]), IP6 + _advertisement(B[1]))

    for claim in claims:
        _send_frame(node1, build_frame(mac_from_ipv4(A[0]), TAGGED, claim))
        _send_frame(node1, build_frame(mac_from_ipv4(A[0]), TAGGED + TAGGED, claim))

    wait_until(lambda: _count_dropped(node1) == before + 4, "all claims to be dropped")


def test_packets_with_a_spoofed_source_are_dropped(
    nodes: list[OverlayNode], *, is_guarded: bool
) -> None:
    """The same holds for raw sockets, and for a container that assigns itself the address."""
    node1, node2 = nodes
    packet = _build_udp_packet(B[0], A[0], b"forged")
    before = _count_dropped(node1)
    with receive_datagrams(node1, "a") as receive:
        _send_frame(node1, build_frame(mac_from_ipv4(A[0]), IP, packet))
        _send_frame(node1, build_frame(mac_from_ipv4(A[0]), IP, packet, source=mac_from_ipv4(B[0])))
        if is_guarded:
            wait_until(lambda: _count_dropped(node1) == before + 2, "both to be dropped")
            node1.inside("attacker", lambda: _send_datagram(A[0]))
        assert receive(5) == (b"mine" if is_guarded else b"forged")
    if is_guarded:
        with (
            _extra_address(node1, "attacker", f"{B[0]}/24"),
            serve_name(node2, "b"),
            serve_name(node1, "attacker"),
        ):
            _run_in(node1, "a", "ip", "neigh", "flush", "all")
            assert fetch_name(node1, "a", B[0]) == "b"


def test_legitimate_traffic_is_not_filtered(nodes: list[OverlayNode]) -> None:
    """The test covers IPv4, IPv6, link-local addresses, broadcast and routed packets."""
    node1, node2 = nodes
    before = _count_dropped(node1)

    for name, at in (("a", node1), ("b", node2)):
        with serve_name(at, name, 81):
            link_local = f"{derive_link_local(mac_from_ipv4((A if name == 'a' else B)[0]))}%eth0"
            for address in (*A, link_local) if name == "a" else B:
                assert fetch_name(node1, "attacker", address, 81) == name
    with receive_datagrams(node1, "a") as receive:
        node1.inside("attacker", lambda: _send_datagram("10.0.7.255"))
        assert receive(5) == b"mine"
        _send_frame(
            node1,
            build_frame(mac_from_ipv4(A[0]), IP, _build_udp_packet("192.0.2.7", A[0], b"routed")),
        )
        assert receive(5) == b"routed"

    assert before == _count_dropped(node1)
    assert node1.run(diagnose(node1.overlay)) == []


def test_doctor_reports_changed_source_filters(nodes: list[OverlayNode]) -> None:
    """A daemon restart repairs them."""
    node1, _ = nodes
    link = next(
        sandbox.endpoints[0].link
        for sandbox in node1.env.store.all_sandboxes()
        if sandbox.container_id == "attacker"
    )
    element = f'{{ "{link}" . {mac_from_ipv4(ATTACKER[0])} . {B[0]} }}'
    node1.run_in_overlay("nft", "add", "element", "bridge", "skep-sources", "own4", element)
    node1.run_in_overlay("nft", "flush", "set", "bridge", "skep-sources", "claims6")

    problems = node1.run(diagnose(node1.overlay))
    node1.restart(["a", "attacker"])
    _exchange_members(nodes)

    prefix = "network web_net: permitted sources: "
    assert f"{prefix}own4 {link} . {mac_from_ipv4(ATTACKER[0])} . {B[0]} is unexpected" in problems
    assert f"{prefix}claims6 {link} . fd07::9 is missing" in problems
    assert len(problems) == 5
    assert node1.run(diagnose(node1.overlay)) == []


def test_filter_entries_are_removed_with_their_container(nodes: list[OverlayNode]) -> None:
    """The entries of other containers stay."""
    node1, _ = nodes
    before = node1.run_in_overlay("nft", "list", "table", "bridge", "skep-sources").count("02:42:")
    dropped = _count_dropped(node1)

    node1.start("guest", "10.0.7.20", "fd07::20")
    wait_until(
        lambda: "tentative" not in _run_in(node1, "guest", "ip", "-6", "addr"),
        "duplicate address detection",
    )
    during = node1.run_in_overlay("nft", "list", "table", "bridge", "skep-sources").count("02:42:")
    # The kernel removes a stopped container's link late, and its last frames are rightly dropped.
    dropped_while_running = _count_dropped(node1)
    node1.stop("guest")

    assert before + 3 == during
    assert dropped == dropped_while_running, "duplicate address detection was dropped"
    assert before == node1.run_in_overlay("nft", "list", "table", "bridge", "skep-sources").count(
        "02:42:"
    )


@contextmanager
def _extra_address(node: OverlayNode, name: str, address: str) -> Iterator[None]:
    """Assign an extra address to a container, as NET_ADMIN allows."""
    _run_in(node, name, "ip", "addr", "add", address, "dev", "eth0")
    try:
        yield
    finally:
        _run_in(node, name, "ip", "addr", "del", address, "dev", "eth0")


def _run_in(node: OverlayNode, name: str, *command: str) -> str:
    return run("nsenter", f"--net={node.env.links.namespace_path(name)}", *command)


def _neighbour_mac(node: OverlayNode, name: str, address: str) -> str:
    """Return the MAC for an address in a container's neighbour table."""
    entries = json.loads(_run_in(node, name, "ip", "-j", "neigh", "show", address))
    return str(entries[0].get("lladdr", "")) if entries else ""


def _count_dropped(node: OverlayNode) -> int:
    """Return the number of dropped frames, or 0 if there is no table."""
    text = node.run_in_overlay("nft", "list", "ruleset")
    return sum(map(int, re.findall(r"counter packets (\d+)", text)))


def _send_frame(node: OverlayNode, content: bytes) -> None:
    """Send a raw frame from the attacker."""

    def work() -> None:
        with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as raw:
            raw.bind(("eth0", 0))
            raw.send(content)

    node.inside("attacker", work)


def _send_datagram(target: str) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        sender.sendto(b"mine", (target, 7000))


def _mac(text: str) -> bytes:
    return bytes.fromhex(text.replace(":", ""))


def _arp(to: str, address: str) -> bytes:
    """Return a gratuitous ARP request, which updates neighbour tables immediately."""
    own = ip_address(address).packed
    head = struct.pack(">HHBBH", 1, 0x0800, 6, 4, 1)
    return head + _mac(mac_from_ipv4(ATTACKER[0])) + own + _mac(to) + own


def _advertisement(address: str) -> bytes:
    """Return a neighbour advertisement with the override flag."""
    target = A[1] if address == B[1] else B[1]
    addresses = ip_address(ATTACKER[1]).packed + ip_address(target).packed
    claim = ip_address(address).packed + b"\2\1" + _mac(mac_from_ipv4(ATTACKER[0]))
    content = b"\x88\0\0\0\x20\0\0\0" + claim
    check = _checksum(addresses + struct.pack(">II", len(content), 58) + content)
    content = content[:2] + struct.pack(">H", check) + content[4:]
    return struct.pack(">IHBB", 0x60000000, len(content), 58, 255) + addresses + content


def _build_udp_packet(source: str, target: str, payload: bytes) -> bytes:
    """Return a datagram to port 7000."""
    udp = struct.pack(">HHHH", 7000, 7000, 8 + len(payload), 0) + payload
    addresses = ip_address(source).packed + ip_address(target).packed
    head = struct.pack(">BBHHHBBH", 0x45, 0, 20 + len(udp), 0, 0, 64, 17, 0) + addresses
    return head[:10] + struct.pack(">H", _checksum(head)) + head[12:] + udp


def _checksum(data: bytes) -> int:
    """Return the Internet checksum (RFC 1071)."""
    total: int = sum(struct.unpack(f">{len(data) // 2}H", data))
    while total > 0xFFFF:
        total = (total & 0xFFFF) + (total >> 16)
    return 0xFFFF - total
