"""Sends and receives SCTP INIT packets by raw socket, for kernels without SCTP."""

from __future__ import annotations

import select
import socket
import struct

_PROTOCOL = 132


def raw_socket() -> socket.socket:
    """Return a raw socket for SCTP packets."""
    return socket.socket(socket.AF_INET, socket.SOCK_RAW, _PROTOCOL)


def send_init(sender: socket.socket, address: str, port: int, source: int) -> None:
    """Send an INIT chunk. The source port must not have an association yet."""
    sender.sendto(_build_init(port, source), (address, 0))


def receives_init(listener: socket.socket, port: int) -> bool:
    """Wait for a packet, and return whether it is the unchanged INIT for `port`."""
    if not select.select([listener], [], [], 3)[0]:
        return False
    packet = listener.recv(2048)
    body = packet[(packet[0] & 15) * 4 :]
    return body[12:] == _build_init(port, 0)[12:] and int.from_bytes(body[2:4]) == port


def _build_init(port: int, source: int) -> bytes:
    """Return an INIT with the checksum that connection tracking asks for (RFC 9260)."""
    chunk = struct.pack("!BBHIIHHI", 1, 0, 20, 1, 65535, 1, 1, 1)
    head = struct.pack("!HHI", source, port, 0)
    return head + struct.pack("<I", _crc32c(head + bytes(4) + chunk)) + chunk


def _crc32c(data: bytes) -> int:
    value = 0xFFFFFFFF
    for byte in data:
        value ^= byte
        for _ in range(8):
            value = value >> 1 ^ (0x82F63B78 if value & 1 else 0)
    return value ^ 0xFFFFFFFF
