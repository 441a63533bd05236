"""The requests of each service in the history's steps that are not closed yet.

A report is shared among the steps that its window overlaps. Otherwise a step would hold six or
seven of a gateway's reports by chance, and the graph of a steady load would have teeth.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from manager.reporting.history import FINE_STEP_S
from manager.reporting.traffic_series import WEIGHT_SCALE, list_counters

_MIN_WINDOW_S = 0.001
# Bounds the work for one report, should steps not be closed.
_MAX_STEPS = 20


class OpenSteps:
    """Weighted, packed counts by step and service.

    Step N starts N times `FINE_STEP_S` after the epoch, which is `-epoch_s` on the monotonic clock.
    """

    def __init__(self, started_s: float, epoch_s: float) -> None:
        self._epoch_s = epoch_s
        self._started_s = started_s
        self.first_step = int((started_s + epoch_s) // FINE_STEP_S)
        self._steps: defaultdict[int, defaultdict[str, int]] = defaultdict(lambda: defaultdict(int))

    def add(self, counts: Sequence[tuple[str, int]], end_s: float, window_s: float) -> None:
        """Add the packed counts of services. Shares from before the term, or closed, are lost."""
        window_s = max(window_s, _MIN_WINDOW_S)
        end_s += self._epoch_s
        start_s = end_s - window_s

        def weigh_until(step: int) -> int:
            time_s = max(step * FINE_STEP_S, self._started_s + self._epoch_s)
            return round(min(max((time_s - start_s) / window_s, 0), 1) * WEIGHT_SCALE)

        last_step = int(end_s // FINE_STEP_S)
        first_step = max(int(start_s // FINE_STEP_S), self.first_step, last_step - _MAX_STEPS)
        for step in range(first_step, last_step + 1):
            weight, services = weigh_until(step + 1) - weigh_until(step), self._steps[step]
            for service_id, packed in counts:
                services[service_id] += packed * weight

    def list_services(self, step: int) -> list[str]:
        """Return the services that have requests in a step."""
        return list(self._steps.get(step, ()))

    def get_counters(self, step: int, service_id: str) -> list[int]:
        """Return a service's counters in a step, rounded and without trailing zeros."""
        packed = self._steps[step].get(service_id, 0) if step in self._steps else 0
        counters = [(value + WEIGHT_SCALE // 2) // WEIGHT_SCALE for value in list_counters(packed)]
        while counters and not counters[-1]:
            counters.pop()
        return counters

    def close_through(self, step: int) -> None:
        """Forget a step and all earlier steps."""
        self.first_step = max(self.first_step, step + 1)
        for closed in [number for number in self._steps if number <= step]:
            del self._steps[closed]
