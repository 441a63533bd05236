"""Track how recently each node has confirmed its health report."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

_MIN_PERIOD_S: Final = 4.0
_REPORTS_PER_S: Final = 100
_VALID_PERIODS: Final = 2


class Evidence(Struct, frozen=True):
    """A node's last report. Its checks ran at `checked_s`, on the leader's clock.

    pending_check:  the name of a check that has no recent result, if there is one.
    """

    checked_s: float
    received_s: float
    period_s: float
    pending_check: str = ""

    def is_fresh(self, now_s: float) -> bool:
        """Return whether the report still says something about the present."""
        return now_s - self.received_s <= _VALID_PERIODS * max(self.period_s, _MIN_PERIOD_S)


def get_report_period_s(node_count: int) -> float:
    """Return how often nodes repeat their reports. The leader's work per second is bounded."""
    return max(_MIN_PERIOD_S, node_count / _REPORTS_PER_S)
