"""Keys, traffic and forged packets for the tests of encrypted overlays."""

from __future__ import annotations

import socket
import struct
import threading
from collections.abc import Iterator
from contextlib import contextmanager

from engine.keeper.wiring import HostKeeper
from engine.networks.core.link_names import mac_from_ipv4
from engine.overlay.core.overlay import default_mtu
from engine.overlay.encryption import set_keys
from skep.api.types.networking.overlay import OverlayKey
from tests.integration.node.overlay_harness import OverlayNode, exchange_members

_UDP = 17
_VNI = 4097
_ENDPOINTS = ("10.0.7.3", "10.0.7.2")


@contextmanager
def run_keeper(node: OverlayNode) -> Iterator[HostKeeper]:
    """Run a keeper on a node whose networks may already exist."""
    keeper = node.run(node.harness.start_keeper())
    try:
        yield keeper
    finally:
        node.run(keeper.close())


def make_keys(first: int) -> list[OverlayKey]:
    """Return three keys as managers hold them."""
    return [OverlayKey(clock, bytes([clock]) * 32) for clock in range(first, first + 3)]


def start_containers(nodes: list[OverlayNode]) -> None:
    """Start containers a and b on an encrypted network."""
    for node in nodes:
        mtu = default_mtu(node.address, is_encrypted=True)
        node.put_network(options={"encrypted": ""}, mtu=mtu)
        node.run(set_keys(node.overlay, make_keys(1)))
    nodes[0].start("a", "10.0.7.2")
    nodes[1].start("b", "10.0.7.3")
    exchange_members(*nodes)


@contextmanager
def send_continuously(node: OverlayNode, name: str, address: str) -> Iterator[list[bytes]]:
    """Send numbered datagrams from a container during the block, and collect the echoes."""
    echoes: list[bytes] = []
    stop = threading.Event()

    def connect() -> socket.socket:
        udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        udp.connect((address, 7001))
        udp.settimeout(2)
        return udp

    with node.inside(name, connect) as connection:

        def talk() -> None:
            number = 0
            while not stop.is_set():
                connection.send(number.to_bytes(4))
                try:
                    echoes.append(connection.recv(100))
                except (TimeoutError, ConnectionRefusedError):
                    echoes.append(b"")
                number += 1

        thread = threading.Thread(target=talk, daemon=True)
        thread.start()
        yield echoes
        stop.set()
        thread.join(5)


@contextmanager
def serve_echo(node: OverlayNode, name: str) -> Iterator[None]:
    """Run a UDP echo server in a container."""

    def bind() -> socket.socket:
        udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        udp.bind(("", 7001))
        udp.settimeout(0.2)
        return udp

    stop = threading.Event()
    with node.inside(name, bind) as bound:

        def serve() -> None:
            while not stop.is_set():
                try:
                    data, sender = bound.recvfrom(100)
                except TimeoutError:
                    continue
                bound.sendto(data, sender)

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield
        stop.set()
        thread.join(5)


def build_vxlan_payload(payload: bytes) -> bytes:
    """Return a VXLAN packet's UDP payload with a datagram from a to port 7000 of b in it."""
    udp = struct.pack(">HHHH", 7000, 7000, 8 + len(payload), 0) + payload
    head = struct.pack(
        ">BBHHHBBH4s4s", 0x45, 0, 20 + len(udp), 0, 0, 64, _UDP, 0,
        socket.inet_aton("10.0.7.2"), socket.inet_aton("10.0.7.3"),
    )  # fmt: skip
    message = struct.unpack(">10H", head)
    total = sum(message)
    total = (total & 0xFFFF) + (total >> 16)
    head = head[:10] + struct.pack(">H", ~total & 0xFFFF) + head[12:]
    target, source = (
        bytes.fromhex(mac_from_ipv4(address).replace(":", "")) for address in _ENDPOINTS
    )
    return struct.pack(">II", 0x08000000, _VNI << 8) + target + source + b"\x08\x00" + head + udp
