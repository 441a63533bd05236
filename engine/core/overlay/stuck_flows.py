"""Detect stuck TCP flows, sparing flows whose reply may still be in transit."""

from __future__ import annotations

# An answer to a SYN takes less time than this.
_UNANSWERED_S = 0.8
# TCP retransmits at growing intervals: after this much silence it has tried at least four times.
_SILENT_S = 3
_SUSPECTED_S = 60.0


class Suspects:
    """Streams of one namespace that may be stuck, by key, with the time of the first suspicion."""

    def __init__(self) -> None:
        self._since_s: dict[bytes, float] = {}

    def __bool__(self) -> bool:
        """Return whether any stream needs another check."""
        return bool(self._since_s)

    def is_stuck(
        self, key: bytes, *, is_answered: bool, unacked_s: int | None, now_s: float
    ) -> bool:
        """Return whether a stream's target has stopped answering.

        The first time, a stream without an answer only becomes a suspect. `unacked_s` is the
        silence since the last packet of a stream with unacknowledged data, None if all data was
        acknowledged.
        """
        if is_answered and unacked_s is None:
            self.clear(key)
            return False
        since_s = self._since_s.setdefault(key, now_s)
        if unacked_s is not None:
            return unacked_s >= _SILENT_S
        return now_s - since_s > _UNANSWERED_S

    def clear(self, key: bytes) -> None:
        """Stop suspecting a stream, if it was suspected."""
        self._since_s.pop(key, None)

    def forget_old(self, now_s: float) -> None:
        """Drop streams that have been suspected for a long time: they closed unnoticed."""
        self._since_s = {
            key: since_s for key, since_s in self._since_s.items() if now_s - since_s < _SUSPECTED_S
        }
