"""Rate-limit node evictions: marking a lost node down causes its tasks to be replaced."""

from __future__ import annotations

from itertools import islice
from typing import Final

_MIN_BURST: Final = 10
_BURST_FRACTION: Final = 0.01
_MIN_NODES_PER_S: Final = 0.5
_FRACTION_PER_S: Final = 0.001


class EvictionQueue:
    """Queue of lost nodes to mark down, rate-limited by a token bucket that starts full.

    When many nodes are lost at once, the cause is usually the network, and their tasks still run.
    A node that reconnects while still queued keeps its tasks.

    Units:   now_s is seconds of a monotonic clock.
    """

    def __init__(self) -> None:
        self._node_ids: dict[str, None] = {}
        self._spent_tokens = 0.0
        self._refilled_s = 0.0

    def __contains__(self, node_id: str) -> bool:
        return node_id in self._node_ids

    def add(self, node_id: str) -> None:
        """Enqueue a lost node."""
        self._node_ids[node_id] = None

    def discard(self, node_id: str) -> None:
        """Dequeue a node that has reconnected or was removed."""
        self._node_ids.pop(node_id, None)

    def pop_due(self, node_count: int, now_s: float) -> list[str]:
        """Dequeue the nodes that may be marked down now, in a cluster of `node_count` nodes."""
        refill = (now_s - self._refilled_s) * max(_MIN_NODES_PER_S, node_count * _FRACTION_PER_S)
        self._spent_tokens, self._refilled_s = max(self._spent_tokens - refill, 0), now_s
        tokens = max(_MIN_BURST, node_count * _BURST_FRACTION) - self._spent_tokens
        due = list(islice(self._node_ids, max(int(tokens), 0)))
        for node_id in due:
            del self._node_ids[node_id]
        self._spent_tokens += len(due)
        return due
