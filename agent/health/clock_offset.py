"""Compare the node's wall clock with the leader's, whose time comes with each heartbeat."""

from __future__ import annotations

from typing import Final

from skep.api.types.node_health import NodeProblem

_MAX_OFFSET_S: Final = 10.0
_MIN_CHANGE: Final = 0.1
_UNITS: Final = (("days", 86400), ("hours", 3600), ("minutes", 60), ("seconds", 1))


class ClockOffset:
    """How far this node's clock is ahead of the leader's, at least."""

    def __init__(self) -> None:
        self._offset_s = 0.0

    def record(self, sent_ns: int, received_ns: int, leader_ns: int) -> None:
        """Record the node's times around a call, and the leader's in it; 0 if it sent none.

        Only the distance from the whole interval counts, so a slow answer is no offset.
        """
        earliest_ns, latest_ns = sorted((sent_ns, received_ns))
        offset_s = (min(max(leader_ns, earliest_ns), latest_ns) - leader_ns) / 1e9
        if not leader_ns:
            self._offset_s = 0.0
        elif abs(offset_s - self._offset_s) > _MIN_CHANGE * abs(self._offset_s):
            self._offset_s = offset_s  # small changes would each cause a new report

    def list_problems(self) -> list[NodeProblem]:
        """Return a warning if the clocks are far apart."""
        distance_s = abs(self._offset_s)
        if distance_s < _MAX_OFFSET_S:
            return []
        unit, unit_s = next(unit for unit in _UNITS if distance_s >= 1.9 * unit[1])
        message = (
            f"its clock is about {round(distance_s / unit_s)} {unit} "
            f"{'ahead of' if self._offset_s > 0 else 'behind'} the leader's, so certificates and "
            "tokens may be refused: synchronize both clocks, as with `timedatectl set-ntp true`"
        )
        return [NodeProblem(reason="clock-offset", message=message, is_error=False)]
