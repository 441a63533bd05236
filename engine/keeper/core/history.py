"""Track repairs of the host's network state, to compute backoffs and decide what to report."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from skep.api.types.monitoring.node_health import NodeProblem
from skep.process.backoff import Backoff

STREAK_GAP_S: Final = 5.0
"""Consecutive repairs of one object form a streak if they are less than this far apart."""
CONTESTED_STREAK: Final = 10
"""At this streak length, assume that another program keeps undoing the repairs."""

# (minimum streak length, pause in seconds), longest streak first.
_PAUSES_S: Final = ((4 * CONTESTED_STREAK, 3.0), (CONTESTED_STREAK, 0.5))
_RETRY: Final = Backoff(initial_s=0.2, max_s=5.0)
# A single failure is usually a race with the program that is still making its changes.
_FAILURES_TO_REPORT: Final = 2


class _Streak(NamedTuple):
    length: int
    last_s: float


class RepairHistory:
    """The recent repairs of one kind of kernel state. Objects are keyed by display name.

    `is_error` selects whether problems are reported as errors or as warnings. `remedy` is the
    advice that is appended to the message about a failed repair.
    """

    def __init__(self, *, is_error: bool) -> None:
        self.remedy = "look for a firewall or network manager that has changed or locked it"
        self.reports_failures = True
        self._is_error = is_error
        self._streaks: dict[str, _Streak] = {}
        self._failed: Mapping[str, str] = {}
        self._failure_count = 0

    def record(self, restored: Iterable[str], failed: Mapping[str, str], now_s: float) -> None:
        """Record a check's result: the restored objects, and the error for each failed repair."""
        self._streaks = dict(self._list_streaks(now_s))
        for name in restored:
            self._streaks[name] = _Streak(self._streaks.get(name, _Streak(0, 0)).length + 1, now_s)
        self._failed = failed
        self._failure_count = self._failure_count + 1 if failed else 0

    def is_contested(self, name: str) -> bool:
        """Return whether, as of the last check, another program keeps undoing this repair."""
        return name in self._streaks and self._streaks[name].length >= CONTESTED_STREAK

    def pause_s(self, restored: Iterable[str]) -> float:
        """Return how long to pause before the next check. Call `record` first."""
        longest = max((self._streaks[name].length for name in restored), default=0)
        return next((pause_s for length, pause_s in _PAUSES_S if longest >= length), 0.0)

    @property
    def retry_delay_s(self) -> float | None:
        """The time until the next attempt, or None if nothing has failed."""
        return _RETRY.delay_s(self._failure_count, 0.0) if self._failed else None

    def list_problems(self, now_s: float) -> Iterator[NodeProblem]:
        """Yield a problem for each object that cannot be restored, or does not stay restored."""
        if self.reports_failures and self._failure_count >= _FAILURES_TO_REPORT:
            for name, reason in sorted(self._failed.items()):
                yield NodeProblem(
                    reason="network-state-lost",
                    message=f"Skep cannot restore {name}: {reason}. It keeps trying; {self.remedy}",
                    is_error=self._is_error,
                )
        for name, streak in sorted(self._list_streaks(now_s)):
            if streak.length >= CONTESTED_STREAK:
                yield NodeProblem(
                    reason="network-state-contested",
                    message=f"another program keeps changing {name}, and Skep keeps restoring it: "
                    "set the host's firewall or network manager to leave it alone",
                    is_error=self._is_error,
                )

    def _list_streaks(self, now_s: float) -> Iterator[tuple[str, _Streak]]:
        return (item for item in self._streaks.items() if now_s - item[1].last_s < STREAK_GAP_S)
