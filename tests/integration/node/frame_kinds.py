"""Describes captured Ethernet frames by their headers."""

from __future__ import annotations

import re
import struct
from collections.abc import Iterable
from ipaddress import ip_address

VXLAN_PORT = 4789

_IPV4, _ARP, _IPV6 = 0x0800, 0x0806, 0x86DD
_ICMP, _TCP, _UDP, _ESP, _ICMPV6 = 1, 6, 17, 50, 58
_FRAGMENT = 44
# Hop-by-hop options, routing, fragment, destination options: another header follows.
_EXTENSION_HEADERS = frozenset({0, 43, _FRAGMENT, 60})
# Neighbour solicitation and advertisement, which carry a target address.
_NEIGHBOUR_DISCOVERY = (135, 136)
_PROTOCOLS = {_ICMP: "icmp", 2: "igmp", _TCP: "tcp", _UDP: "udp", _ESP: "esp", _ICMPV6: "icmpv6"}

# Link maintenance traffic between hosts. It has only underlay addresses: none of an overlay
# network, and none of a container, whose link-local addresses start with fe80::42.
_HOST = r"(10\.231\.0\.\d+|fe80::(?!42:)\S+|fd23:1::\w+)"
_LINK_MAINTENANCE = re.compile(
    rf"arp for {_HOST}"
    # Router solicitations and multicast listener reports follow seconds after link-up.
    rf"|icmpv6 133\.0 {_HOST} > ff02::2"
    rf"|icmpv6 143\.0 (::|{_HOST}) > ff02::16"
    # Neighbour discovery, the IPv6 counterpart of ARP.
    rf"|icmpv6 135\.0 for {_HOST} (::|{_HOST}) > \S+"
    rf"|icmpv6 136\.0 for {_HOST} {_HOST} > \S+"
)


def describe_frame(frame: bytes) -> str:
    """Describe an Ethernet frame: `esp`, `vxlan` with its VNI, or a summary of its headers.

    Shapes:  "esp"   "vxlan 4097"   "udp 10.0.0.1 port 5 > 10.0.0.2 port 53"   "tcp …"
             "icmpv6 143.0 fe80::1 > ff02::16"   "icmpv6 135.0 for fd00::2 fd00::1 > ff02::1:ff00:2"
             "igmp …"   "ip protocol 89 …"
             "arp for 10.0.0.2"   "ethertype 88cc"   "… fragment at 1480" when it is not the first
    ESP frames have no further details, because their content is encrypted.
    """
    ethertype = int.from_bytes(frame[12:14])
    body = frame[14:]
    if ethertype == _IPV4 and len(body) >= 20:
        return _describe_ipv4(body)
    if ethertype == _IPV6 and len(body) >= 40:
        return _describe_ipv6(body)
    if ethertype == _ARP and len(body) >= 28:
        return f"arp for {ip_address(body[24:28])}"
    return f"ethertype {ethertype:04x}"


def unexpected_frames(frames: Iterable[str]) -> set[str]:
    """Return the frames that are neither ESP nor link maintenance traffic."""
    return {frame for frame in frames if frame != "esp" and not _LINK_MAINTENANCE.fullmatch(frame)}


def _describe_ipv4(body: bytes) -> str:
    addresses = _AddressPair(body[12:16], body[16:20])
    offset = (int.from_bytes(body[6:8]) & 0x1FFF) * 8
    return _describe_payload(body[9], body[(body[0] & 15) * 4 :], addresses, offset)


def _describe_ipv6(body: bytes) -> str:
    protocol, rest, offset = body[6], body[40:], 0
    while protocol in _EXTENSION_HEADERS and not offset and len(rest) >= 8:
        if protocol == _FRAGMENT:
            offset = int.from_bytes(rest[2:4]) & 0xFFF8
            length = 8
        else:
            length = 8 + rest[1] * 8
        protocol, rest = rest[0], rest[length:]
    return _describe_payload(protocol, rest, _AddressPair(body[8:24], body[24:40]), offset)


class _AddressPair:
    """Source and destination of a packet."""

    def __init__(self, source: bytes, target: bytes) -> None:
        self._source, self._target = ip_address(source), ip_address(target)

    def __str__(self) -> str:
        return f"{self._source} > {self._target}"

    def with_ports(self, source_port: int, target_port: int) -> str:
        """Format the addresses with their ports."""
        return f"{self._source} port {source_port} > {self._target} port {target_port}"


def _describe_payload(protocol: int, rest: bytes, addresses: _AddressPair, offset: int) -> str:
    name = _PROTOCOLS.get(protocol, f"ip protocol {protocol}")
    if protocol == _ESP:
        return name
    if offset:
        return f"{name} {addresses} fragment at {offset}"
    if protocol in (_TCP, _UDP) and len(rest) >= 8:
        return _describe_ports(name, rest, addresses)
    if protocol in (_ICMP, _ICMPV6) and len(rest) >= 2:
        target = f" for {ip_address(rest[8:24])}" if _is_neighbour_discovery(protocol, rest) else ""
        return f"{name} {rest[0]}.{rest[1]}{target} {addresses}"
    return f"{name} {addresses}"


def _describe_ports(name: str, rest: bytes, addresses: _AddressPair) -> str:
    source_port, target_port = struct.unpack_from(">HH", rest)
    if name == "udp" and target_port == VXLAN_PORT:
        return f"vxlan {int.from_bytes(rest[12:15])}"
    return f"{name} {addresses.with_ports(source_port, target_port)}"


def _is_neighbour_discovery(protocol: int, rest: bytes) -> bool:
    return protocol == _ICMPV6 and rest[0] in _NEIGHBOUR_DISCOVERY and len(rest) >= 24
