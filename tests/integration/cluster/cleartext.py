"""Capture all packets that hosts send into the simulated internet, and find cleartext in them.

    with capture_cleartext(internet) as capture:
        ...
        assert capture.take_findings() == []

A finding is a packet that contains `MARKER`, or that is neither WireGuard nor TLS on port 2377.
The one exception is a ping without data, with which a node tells a dead peer from a blocked port.
Packets to the user's address are no traffic between hosts, and are left out.
"""

from __future__ import annotations

import re
import secrets
import socket
import struct
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import IO

from tests.integration.cluster.internet import USER_ADDRESS, Internet
from tests.integration.cluster.lan import run
from tests.support.waiting import wait_until

MARKER = "payload-in-the-clear"
"""Put this text into the payloads that must be encrypted."""

_MANAGER_PORT = 2377
_ICMP_ERRORS, _ICMP_ECHOES, _ICMP_HEADER_BYTES = (3, 11), (0, 8), 8
_TLS_HANDSHAKE, _TLS_ALERT = b"\x16\x03", b"\x15\x03"
_WIREGUARD_SIZES = {1: range(148, 149), 2: range(92, 93), 3: range(64, 65), 4: range(32, 1 << 16)}
_PCAP_HEADER_BYTES, _RECORD_HEADER_BYTES, _LINK_HEADER_BYTES = 24, 16, 16
_BUFFER_KIB = 128 * 1024
# The hosts have only link-local IPv6 addresses, with which they look for routers.
_FILTER = f"inbound and ((ip and not dst host {USER_ADDRESS}) or (ip6 and not ip6 multicast))"


class PacketJudge:
    """Sorts IP packets. `counts` has the number of packets of each permitted kind."""

    def __init__(self, marker: str) -> None:
        self._marker = marker.encode()
        self.counts = Counter[str]()
        self.findings = Counter[str]()
        self._first_sequences: dict[bytes, int] = {}
        self._fragmented: dict[bytes, str] = {}

    def add(self, packet: bytes) -> None:
        """Count a packet, or record a finding."""
        if packet[0] >> 4 != 4:
            self.findings["an IPv6 packet"] += 1
            return
        kind = self._classify(packet)
        if self._marker in packet:
            kind = f"the marker in {kind}"
        if kind in ("WireGuard", "TLS", "empty ping"):
            self.counts[kind] += 1
        else:
            source, destination = map(socket.inet_ntoa, (packet[12:16], packet[16:20]))
            self.findings[f"{kind} from {source} to {destination}"] += 1

    def _classify(self, packet: bytes) -> str:
        fragment = int.from_bytes(packet[6:8])
        datagram = packet[4:6] + packet[9:10] + packet[12:20]
        if fragment & 0x1FFF:
            return self._fragmented.get(datagram, "a fragment without its start")
        kind = self._classify_payload(packet[9], packet[12:20], packet[4 * (packet[0] & 15) :])
        if fragment & 0x2000:
            self._fragmented[datagram] = kind
        return kind

    def _classify_payload(self, protocol: int, addresses: bytes, payload: bytes) -> str:
        if protocol == socket.IPPROTO_UDP:
            _, port, size, _ = struct.unpack_from("!HHHH", payload)
            message_type = int.from_bytes(payload[8:12], "little")
            is_wireguard = size - 8 in _WIREGUARD_SIZES.get(message_type, ())
            return "WireGuard" if is_wireguard else f"UDP to port {port}"
        if protocol == socket.IPPROTO_TCP:
            return self._classify_segment(addresses, payload)
        if protocol == socket.IPPROTO_ICMP and payload[0] in _ICMP_ERRORS:
            return self._classify(payload[_ICMP_HEADER_BYTES:])  # the packet that has caused it
        if protocol == socket.IPPROTO_ICMP and payload[0] in _ICMP_ECHOES:
            return "empty ping" if len(payload) == _ICMP_HEADER_BYTES else "a ping with data"
        return f"IP protocol {protocol}"

    def _classify_segment(self, addresses: bytes, segment: bytes) -> str:
        source, destination, sequence = struct.unpack_from("!HHI", segment)
        if _MANAGER_PORT not in (source, destination):
            return f"TCP on port {min(source, destination)}"
        flow, data = addresses + segment[:4], segment[4 * (segment[12] >> 4) :]
        if segment[13] & 2:  # SYN
            self._first_sequences[flow] = (sequence + 1) % (1 << 32)
        elif data and self._first_sequences.get(flow) == sequence:
            return "TLS" if data[:2] in (_TLS_HANDSHAKE, _TLS_ALERT) else "TCP without TLS"
        return "TLS"


class Capture:
    """The packets that tcpdump has seen so far."""

    def __init__(self, enter: tuple[str, ...], marker: str) -> None:
        self.judge = PacketJudge(marker)
        self._enter = enter
        self._loopback_packet = b""

    def take_findings(self) -> list[str]:
        """Return the findings since the last call, up to the packets that were sent just now."""
        token = secrets.token_hex(8)
        run(*self._enter, "bash", "-c", f"echo {token} >/dev/udp/127.0.0.1/9")
        wait_until(lambda: token.encode() in self._loopback_packet, "tcpdump to catch up")
        findings, self.judge.findings = self.judge.findings, Counter()
        return [f"{finding} ({count} packets)" for finding, count in sorted(findings.items())]

    def read(self, pcap: IO[bytes]) -> None:
        """Judge the packets of a pcap stream until it ends."""
        pcap.read(_PCAP_HEADER_BYTES)
        while header := pcap.read(_RECORD_HEADER_BYTES):
            packet = pcap.read(struct.unpack("IIII", header)[2])[_LINK_HEADER_BYTES:]
            if packet[16:20] == socket.inet_aton("127.0.0.1"):
                self._loopback_packet = packet
            else:
                self.judge.add(packet)


@contextmanager
def capture_cleartext(internet: Internet, marker: str = MARKER) -> Iterator[Capture]:
    """Capture while the block runs, also across reboots of hosts. A lost packet is an error."""
    _, enter = internet.add_server_address()
    options = ["-i", "any", "-y", "LINUX_SLL", "-B", str(_BUFFER_KIB), "-nU", "-w", "-"]
    capture = Capture(enter, marker)
    with subprocess.Popen(
        [*enter, "tcpdump", *options, _FILTER], stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as tcpdump:
        assert tcpdump.stderr is not None
        reader = threading.Thread(target=capture.read, args=(tcpdump.stdout,))
        reader.start()
        try:
            assert any(b"listening on" in line for line in tcpdump.stderr), "tcpdump has failed"
            yield capture
        finally:
            tcpdump.terminate()
            reader.join()
        summary = tcpdump.stderr.read().decode()
    assert re.search(r"^0 packets dropped by kernel", summary, re.MULTILINE), summary
