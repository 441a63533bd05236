"""Congestion control for a tunnel: limit the bytes in flight to 0.3 s of the link's throughput.

gRPC's pings wait behind data that is already queued, and a connection whose ping is late by about a
second counts as dead. Without a limit, a large copy over a slow link would break its own tunnel,
and fill the queue that the node's heartbeats share.
"""

from __future__ import annotations

from collections import deque

_TARGET_DELAY_S = 0.3
_MIN_LIMIT_BYTES = 32 << 10
_MAX_LIMIT_BYTES = 8 << 20
# Request an acknowledgement only after this many bytes, which saves a message on short requests.
_ACK_THRESHOLD_BYTES = _MIN_LIMIT_BYTES // 2


class Pacer:
    """Adapts the in-flight limit to the delay of the peer's acknowledgements."""

    def __init__(self) -> None:
        self._limit_bytes = _MIN_LIMIT_BYTES
        self._sent_bytes = 0
        self._acked_bytes = 0
        self._requested_bytes = 0
        # (total bytes sent, bytes in flight, send time) for each unacknowledged packet that has
        # requested an acknowledgement.
        self._requests: deque[tuple[int, int, float]] = deque()

    @property
    def available_bytes(self) -> int:
        """How many bytes may be sent now; 0 or less means none."""
        return self._limit_bytes - (self._sent_bytes - self._acked_bytes)

    def on_send(self, size_bytes: int, now_s: float) -> bool:
        """Record a packet, and return whether the peer must acknowledge it."""
        self._sent_bytes += size_bytes
        if self._sent_bytes - self._requested_bytes < _ACK_THRESHOLD_BYTES:
            return False
        self._requested_bytes = self._sent_bytes
        self._requests.append((self._sent_bytes, self._sent_bytes - self._acked_bytes, now_s))
        return True

    def on_acks(self, count: int, now_s: float) -> None:
        """Process `count` acknowledgements, oldest first. Each can at most double the limit."""
        for _ in range(min(count, len(self._requests))):
            self._acked_bytes, in_flight_bytes, sent_s = self._requests.popleft()
            bytes_per_s = in_flight_bytes / max(now_s - sent_s, 1e-6)
            limit_bytes = min(int(bytes_per_s * _TARGET_DELAY_S), 2 * self._limit_bytes)
            self._limit_bytes = min(max(limit_bytes, _MIN_LIMIT_BYTES), _MAX_LIMIT_BYTES)
