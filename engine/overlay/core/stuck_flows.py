"""Detect TCP flows whose target has stopped responding, and build the packet that resets them."""

from __future__ import annotations

import struct
from typing import Final

# A healthy target answers a SYN within this time.
_SYN_TIMEOUT_S = 0.8
# With exponential backoff, TCP has sent unacknowledged data at least four times in this period.
_ACK_TIMEOUT_S = 3
_SUSPECT_TTL_S = 60.0

_IPPROTO_TCP: Final = 6
_TTL: Final = 64
_HEADER_BYTES: Final = 20
_SYN_ACK: Final = 0x5012  # data offset 5 (no options), flags SYN and ACK
_UINT16_MAX: Final = 0xFFFF
_IPV4_BYTES: Final = 4


class StuckFlowDetector:
    """Tracks the possibly stuck TCP flows of one namespace, and when each was first seen."""

    def __init__(self) -> None:
        self._first_seen_s: dict[bytes, float] = {}

    def __bool__(self) -> bool:
        """Return whether any flow may be stuck and needs another check."""
        return bool(self._first_seen_s)

    def is_stuck(
        self, key: bytes, *, is_answered: bool, unacked_s: int | None, now_s: float
    ) -> bool:
        """Return whether a flow's target has stopped responding.

        `key` identifies the flow, and `is_answered` says whether the target replied to its SYN. A
        flow without a reply only counts as stuck on a later call, after `_SYN_TIMEOUT_S`.
        `unacked_s` is the time since the last packet of a flow with unacknowledged data, or None if
        all data was acknowledged.
        """
        if is_answered and unacked_s is None:
            self.clear(key)
            return False
        first_seen_s = self._first_seen_s.setdefault(key, now_s)
        if unacked_s is not None:
            return unacked_s >= _ACK_TIMEOUT_S
        return now_s - first_seen_s > _SYN_TIMEOUT_S

    def clear(self, key: bytes) -> None:
        """Stop tracking a flow."""
        self._first_seen_s.pop(key, None)

    def expire(self, now_s: float) -> None:
        """Stop tracking flows older than `_SUSPECT_TTL_S`, which are assumed to have closed."""
        self._first_seen_s = {
            key: first_seen_s
            for key, first_seen_s in self._first_seen_s.items()
            if now_s - first_seen_s < _SUSPECT_TTL_S
        }


def build_syn_ack(source: tuple[bytes, int], destination: tuple[bytes, int]) -> bytes:
    """Build a SYN-ACK packet that indirectly resets a client's connection.

    The result is an IP packet for a raw socket. Each argument is a (packed address, port) pair.

    A valid RST needs the connection's sequence numbers, which conntrack does not expose. An
    unexpected SYN makes the client send a challenge ACK (RFC 5961, section 4) with the sequence
    numbers. The kernel answers that ACK with an RST, because the connection's conntrack entry has
    been deleted and it is no longer translated to a task. The ACK flag is set so that conntrack
    lets the SYN through.
    """
    source_ip, source_port = source
    destination_ip, destination_port = destination
    addresses = source_ip + destination_ip
    tcp_fields = struct.pack("!HHIIHH", source_port, destination_port, 0, 0, _SYN_ACK, _UINT16_MAX)
    word_sum = sum(word for (word,) in struct.iter_unpack("!H", addresses + tcp_fields))
    checksum = -(word_sum + _IPPROTO_TCP + _HEADER_BYTES) % _UINT16_MAX
    segment = tcp_fields + struct.pack("!HH", checksum, 0)
    if len(source_ip) == _IPV4_BYTES:
        # The kernel fills in the header's checksum.
        header = struct.pack("!BBHIBBH", 0x45, 0, 2 * _HEADER_BYTES, 0, _TTL, _IPPROTO_TCP, 0)
    else:
        header = struct.pack("!IHBB", 6 << 28, _HEADER_BYTES, _IPPROTO_TCP, _TTL)
    return header + addresses + segment
