"""Bursts of hits, and the memory of the bursts that are usual for a service.

A *hit* is a failed or a slow request, and a *trial* is any request. Times are those at which the
gateways' reports arrived.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from math import inf
from typing import Final

CALM_S: Final = 8.0
"""A pause of this length separates two bursts. Each gateway reports at least once in it."""

_MEMORY_PERIOD_S: Final = 24 * 3600.0
_RECENT_HALF_LIFE_S: Final = 30.0
_FREQUENT_COUNT: Final = 12
_FREQUENT_SHARE: Final = 0.1


@dataclass(slots=True)
class Burst:
    """A run of reports with too many hits. `hits` and `trials` count until `last_s`.

    last_s:         the last report with too many hits. The *calm* counts are those since.
    first_round_s:  the last such report in the first round of the gateways' reports.
    excess:         the CUSUM statistic: the hits above the limit, never below 0.
    streak:         the latest trials that were all hits.
    longest_run_s:  the longest part without a pause of `CALM_S`. The last began at `run_start_s`.
    is_restart:     a task has stopped, which explains the hits or their end.
    is_replaced:    an update or a rollback has replaced the task with the most hits.
    reported_s:     when the burst became a problem.
    recovered_s:    the latest time at which requests had been fine for `CALM_S`.
    relapsed_s:     the first report with too many hits after the last such recovery.
    """

    start_s: float
    last_s: float
    first_round_s: float
    run_start_s: float
    longest_run_s: float = 0.0
    hits: int = 0
    trials: int = 0
    calm_hits: int = 0
    calm_trials: int = 0
    recent_hits: float = 0.0
    recent_trials: float = 0.0
    excess: float = 0.0
    peak_excess: float = 0.0
    streak: int = 0
    is_restart: bool = False
    is_replaced: bool = False
    reported_s: float | None = None
    recovered_s: float | None = None
    relapsed_s: float | None = None

    @property
    def span_s(self) -> float:
        """The time between the first and the last report with too many hits."""
        return self.last_s - self.start_s

    @property
    def share(self) -> float:
        """The share of hits in about the last minute before `last_s`."""
        return self.recent_hits / self.recent_trials

    def extend(self, now_s: float) -> None:
        """Make the calm counts part of the burst, because they have too many hits."""
        weight = 0.5 ** ((now_s - self.last_s) / _RECENT_HALF_LIFE_S)
        self.recent_hits = weight * self.recent_hits + self.calm_hits
        self.recent_trials = weight * self.recent_trials + self.calm_trials
        if now_s - self.last_s >= CALM_S:
            self.run_start_s = now_s
        if self.recovered_s is not None and self.recovered_s > self.last_s:
            self.relapsed_s = now_s
        self.longest_run_s = max(self.longest_run_s, now_s - self.run_start_s)
        self.hits += self.calm_hits
        self.trials += self.calm_trials
        self.last_s, self.calm_hits, self.calm_trials = now_s, 0, 0


@dataclass(slots=True)
class _Period:
    weight: float = 0.0
    span_s: float = 0.0
    hits: int = 0


class UsualBursts:
    """The longest and the largest burst that ended by itself in the last one to two days."""

    def __init__(self) -> None:
        self._previous, self._current = _Period(), _Period()
        self._rotated_s = -inf

    def add(self, burst: Burst, weight: float, now_s: float) -> None:
        """Record a burst. Bursts count as usual once their weights add up to 1."""
        self._rotate(now_s)
        period = self._current
        period.weight += weight
        period.span_s = max(period.span_s, burst.longest_run_s)
        period.hits = max(period.hits, burst.hits)

    def get_largest(self, now_s: float) -> tuple[float, int] | None:
        """Return the largest span and number of hits; None if bursts are not usual."""
        self._rotate(now_s)
        old, new = self._previous, self._current
        if old.weight + new.weight < 1:
            return None
        return max(old.span_s, new.span_s), max(old.hits, new.hits)

    def _rotate(self, now_s: float) -> None:
        if (age_s := now_s - self._rotated_s) >= _MEMORY_PERIOD_S:
            self._previous = self._current if age_s < 2 * _MEMORY_PERIOD_S else _Period()
            self._current, self._rotated_s = _Period(), now_s


class BurstFrequency:
    """Detects short bursts that are so frequent that they add up to a problem."""

    def __init__(self) -> None:
        # The service's total hits and trials at the end of each recent burst.
        self._totals: deque[tuple[int, int]] = deque(maxlen=_FREQUENT_COUNT)

    def add(self, total_hits: int, total_trials: int) -> None:
        """Record the end of a burst."""
        self._totals.append((total_hits, total_trials))

    def is_high(self, total_hits: int, total_trials: int) -> bool:
        """Return whether a tenth of all trials were hits over the last twelve bursts."""
        if len(self._totals) < _FREQUENT_COUNT:
            return False
        hits, trials = self._totals[0]
        return total_hits - hits >= _FREQUENT_SHARE * (total_trials - trials)
