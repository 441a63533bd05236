"""Intervals that grow with the cluster, so that the leader's work per second stays bounded.

They change only when the number of nodes doubles, since all agents must be told.
"""

from __future__ import annotations

from typing import Final

_HEARTBEATS_PER_S: Final = 500
_REGISTRATIONS_PER_S: Final = 400
_RETURN_WINDOWS: Final = 3
_MIN_LARGE_NODE_COUNT: Final = 128


def get_min_heartbeat_period_s(node_count: int) -> float:
    """Return the shortest heartbeat period for a cluster of this size."""
    return _round_size(node_count) / _HEARTBEATS_PER_S


def get_reconnect_window_s(node_count: int) -> float:
    """Return the time over which agents spread their return after they have lost a session."""
    return _round_size(node_count) / _REGISTRATIONS_PER_S


def get_return_time_s(node_count: int) -> float:
    """Return how long a new leader postpones work that is less urgent than the agents' return."""
    return get_reconnect_window_s(node_count) * _RETURN_WINDOWS


def _round_size(node_count: int) -> int:
    """Round down to a power of two; a small cluster counts as 0."""
    return 0 if node_count < _MIN_LARGE_NODE_COUNT else 1 << (node_count.bit_length() - 1)
