"""Detect TCP flows whose target has stopped responding, allowing for replies in transit."""

from __future__ import annotations

# A healthy target answers a SYN within this time.
_SYN_TIMEOUT_S = 0.8
# With exponential backoff, TCP has sent unacknowledged data at least four times by then.
_ACK_TIMEOUT_S = 3
_SUSPECT_TTL_S = 60.0


class StuckFlowDetector:
    """Tracks the possibly stuck TCP flows of one namespace, and when each was first seen."""

    def __init__(self) -> None:
        self._first_seen_s: dict[bytes, float] = {}

    def __bool__(self) -> bool:
        """Return whether any flow is suspected and needs another check."""
        return bool(self._first_seen_s)

    def is_stuck(
        self, key: bytes, *, is_answered: bool, unacked_s: int | None, now_s: float
    ) -> bool:
        """Return whether a flow's target has stopped responding.

        An unanswered SYN only counts as stuck on a later call, after `_SYN_TIMEOUT_S`. `unacked_s`
        is the time since the last packet of a flow with unacknowledged data, or None if all data
        was acknowledged.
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
