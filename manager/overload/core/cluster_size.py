"""Intervals and retry delays that keep the leader's work per second bounded in a large cluster.

The intervals change only when the number of nodes doubles, since all agents must learn them.
Rejected callers get retry delays that spread their retries to match the service rate.
"""

from __future__ import annotations

import math
from typing import Final

_HEARTBEATS_PER_S: Final = 500
_REGISTRATIONS_PER_S: Final = 400
_RECONNECT_GRACE_WINDOWS: Final = 3
_MIN_LARGE_NODE_COUNT: Final = 128
MAX_RETRY_AFTER_S: Final = 30
_SMOOTHING: Final = 0.02


class RetryHints:
    """Computes a retry delay for each rejected caller, from the queue's admission rate.

    Units:   now_s is seconds of a monotonic clock.
    """

    def __init__(self) -> None:
        self._interval_s = 0.01
        self._last_admission_s = self._last_retry_at_s = float("-inf")

    def record_admission(self, arrived_s: float, now_s: float) -> None:
        """Record that a caller has left the head of the queue."""
        interval_s = now_s - max(arrived_s, self._last_admission_s)
        self._interval_s += (interval_s - self._interval_s) * _SMOOTHING
        self._last_admission_s = now_s

    def reserve_retry_delay_s(self, now_s: float) -> int:
        """Return the seconds until the caller should retry, at least 1."""
        retry_at_s = max(self._last_retry_at_s, now_s) + self._interval_s
        self._last_retry_at_s = min(retry_at_s, now_s + MAX_RETRY_AFTER_S)
        return min(max(math.ceil(retry_at_s - now_s), 1), MAX_RETRY_AFTER_S)


def get_min_heartbeat_period_s(node_count: int) -> float:
    """Return the shortest heartbeat period for a cluster of this size."""
    return _round_size(node_count) / _HEARTBEATS_PER_S


def get_reconnect_window_s(node_count: int) -> float:
    """Return the window over which agents spread their reconnects after losing a session."""
    return _round_size(node_count) / _REGISTRATIONS_PER_S


def get_reconnect_grace_s(node_count: int) -> float:
    """Return how long a new leader postpones non-urgent work, so that agents reconnect first."""
    return get_reconnect_window_s(node_count) * _RECONNECT_GRACE_WINDOWS


def _round_size(node_count: int) -> int:
    """Round down to a power of two; a small cluster counts as 0."""
    return 0 if node_count < _MIN_LARGE_NODE_COUNT else 1 << (node_count.bit_length() - 1)
