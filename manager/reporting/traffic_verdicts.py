"""The leader's current verdicts on the traffic of HTTP services.

`monitoring/anomalies/` writes them. They are kept here so that lower layers can read them.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from msgspec import Struct

from skep.api.types.monitoring.overview import FindingLevel

ERROR_RATE: Final = "error-rate"
SLOW_RESPONSES: Final = "slow-responses"
TRAFFIC_REASONS: Final = (ERROR_RATE, SLOW_RESPONSES)


class TrafficProblem(Struct, frozen=True, kw_only=True):
    """An ongoing problem in a service's traffic.

    reason:      one of `TRAFFIC_REASONS`.
    started_ns:  the estimated time of the first affected request, on the store's clock.
    last_ns:     the time of the newest affected requests; a problem outlasts them for a while.
    recovered_ns:  the latest time since the start at which requests were fine; 0 if never.
    relapsed_ns:  when affected requests last returned after such a time; 0 if never.
    message:     the current figures. It has no program output, and names no other service.
    task_id:     the task with the most affected requests; "" if they reached no task.
    slow_ms:     for `SLOW_RESPONSES`, the latency above which a response counts as slow.
    has_errors_below_500:  for `ERROR_RATE`, some failed requests have a status below 500.
    is_undone:   the affected tasks are replaced, and the others have served well all along.
    """

    reason: str
    level: FindingLevel
    started_ns: int
    message: str
    task_id: str = ""
    slow_ms: int = 0
    last_ns: int = 0
    recovered_ns: int = 0
    relapsed_ns: int = 0
    has_errors_below_500: bool = False
    is_undone: bool = False


class TrafficVerdicts:
    """The verdicts of one leadership term.

    listeners:  called when a problem begins or ends, and when a service becomes known, but not for
                new figures of an ongoing problem.
    """

    def __init__(self) -> None:
        self.is_warming_up = False
        """A new leader has had no time yet to find the problems of earlier traffic again."""
        self.last_request_ns: dict[str, int] = {}
        """By service id, when the leader last heard of a request."""
        self.last_error_ns: dict[str, int] = {}
        """By service id, when the leader last heard of a failed request."""
        self.error_bursts: dict[str, TrafficProblem] = {}
        """By service id, requests that hang, or have failed too briefly for an `ERROR_RATE`."""
        self.listeners: list[Callable[[], None]] = []
        self._problems: dict[str, tuple[TrafficProblem, ...]] = {}
        self._known: dict[str, frozenset[str]] = {}

    @property
    def problems(self) -> Mapping[str, Sequence[TrafficProblem]]:
        """The problems by service id. Copy the mapping before another thread reads it."""
        return self._problems

    def is_healthy(self, service_id: str, reason: str) -> bool:
        """Return whether this leader has seen enough requests to rule out a problem.

        If there is no problem either, the state is unknown: a problem that an earlier leader
        reported may still exist.
        """
        problems = self._problems.get(service_id, ())
        is_known = reason in self._known.get(service_id, ())
        return is_known and all(problem.reason != reason for problem in problems)

    def put(
        self, service_id: str, problems: Sequence[TrafficProblem], known: frozenset[str]
    ) -> None:
        """Replace a service's verdict. `known` has the reasons that could be judged."""
        before = self._summarize(service_id)
        self._problems.pop(service_id, None)
        self._known.pop(service_id, None)
        if problems:
            self._problems[service_id] = tuple(problems)
        if known:
            self._known[service_id] = known
        if self._summarize(service_id) != before:
            for listener in self.listeners:
                listener()

    def _summarize(self, service_id: str) -> tuple[set[str], frozenset[str] | None]:
        reasons = {problem.reason for problem in self._problems.get(service_id, ())}
        return reasons, self._known.get(service_id)
