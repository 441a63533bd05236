"""Collect the node's health problems from their sources and checks."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import Final, Never, TypeVar

import structlog
from msgspec.structs import replace

from skep.api.types.monitoring.node_health import (
    BrokenPath,
    HealthReport,
    NodeProblem,
    TaskProblem,
    sanitize_report,
)
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

T = TypeVar("T")

_CHECK_INTERVAL_S: Final = 7.0
_RECHECK_INTERVAL_S: Final = 2.0  # shorter, so that a problem clears soon after it is fixed
_CHECK_TIMEOUT_S: Final = 10.0
# A check that waits for a blocked thread outlasts its time-out, and holds up the others.
_MAX_RESULT_AGE_S: Final = 30.0

_MAX_OFFSET_S: Final = 10.0
_MIN_OFFSET_CHANGE_RATIO: Final = 0.1
_TIME_UNITS: Final = (("days", 86400), ("hours", 3600), ("minutes", 60), ("seconds", 1))


class ClockOffset:
    """A lower bound on the offset between this node's clock and the leader's."""

    def __init__(self) -> None:
        self._offset_s = 0.0

    def record(self, sent_ns: int, received_ns: int, leader_ns: int) -> None:
        """Update the offset from an RPC's send and receive times and the leader's timestamp.

        The offset is how far the timestamp falls outside that interval, so network latency does
        not count toward it. `leader_ns` is 0 if the response had no timestamp.
        """
        earliest_ns, latest_ns = sorted((sent_ns, received_ns))
        offset_s = (min(max(leader_ns, earliest_ns), latest_ns) - leader_ns) / 1e9
        if not leader_ns:
            self._offset_s = 0.0
        elif abs(offset_s - self._offset_s) > _MIN_OFFSET_CHANGE_RATIO * abs(self._offset_s):
            self._offset_s = offset_s  # ignore small changes, as each would trigger a report

    def list_problems(self) -> list[NodeProblem]:
        """Return a warning if the clocks are far apart."""
        abs_offset_s = abs(self._offset_s)
        if abs_offset_s < _MAX_OFFSET_S:
            return []
        unit, unit_s = next(unit for unit in _TIME_UNITS if abs_offset_s >= 1.9 * unit[1])
        message = (
            f"its clock is about {round(abs_offset_s / unit_s)} {unit} "
            f"{'ahead of' if self._offset_s > 0 else 'behind'} the leader's, so certificates and "
            "tokens may be refused: synchronize both clocks, as with `timedatectl set-ntp true`"
        )
        return [NodeProblem(reason="clock-offset", message=message, is_error=False)]


class HealthMonitor:
    """Polls the registered problem sources, which return cached state and do no I/O.

    jitter_s:   the maximum random delay of each report, so that the nodes of a large
                cluster do not all report the same dead peer at once.
    hostnames:  the hostnames of unreachable peers by node id, as last reported by a leader.
    list_unreachable_peers:  returns warnings for `skep doctor`, except about the given nodes.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._problem_sources: dict[str, Callable[[], Iterable[NodeProblem]]] = {}
        self._path_sources: dict[str, Callable[[], Iterable[BrokenPath]]] = {}
        self._probes: dict[str, Callable[[], Awaitable[Iterable[BrokenPath]]]] = {}
        self._checks: dict[str, Callable[[], Awaitable[Iterable[NodeProblem]]]] = {}
        self._check_results: dict[str, Iterable[NodeProblem]] = {}
        self._checked_s: dict[str, float] = {}
        self._pending_sources: dict[str, Callable[[], bool]] = {}
        self.jitter_s = 0.0
        self.get_link_mtu: Callable[[], int] = lambda: 0
        self.list_task_problems: Callable[[], Iterable[TaskProblem]] = tuple
        self.list_silent_nodes: Callable[[], Iterable[str]] = tuple
        self.is_receiving_changes: Callable[[], bool] = lambda: True
        self.list_unreachable_peers: Callable[[Collection[str]], Iterable[NodeProblem]] = (
            lambda _named_ids: ()
        )
        self.hostnames: Mapping[str, str] = {}
        self.clock_offset = ClockOffset()
        self.add_problem_source("the clock", self.clock_offset.list_problems)

    def add_problem_source(
        self, name: str, list_problems: Callable[[], Iterable[NodeProblem]]
    ) -> None:
        """Register a function that lists the problems of component `name`, e.g. "the disk"."""
        self._problem_sources[name] = list_problems

    def add_check(self, name: str, check: Callable[[], Awaitable[Iterable[NodeProblem]]]) -> None:
        """Register a check that does I/O. It runs periodically and when `skep doctor` is run."""
        self._checks[name] = check
        self.add_problem_source(name, lambda: self._check_results.get(name, ()))

    def add_pending_source(self, name: str, is_pending: Callable[[], bool]) -> None:
        """Register a function that returns True while the state of `name` is not known."""
        self._pending_sources[name] = is_pending

    def find_pending_check(self) -> str:
        """Return the name of a check without a recent result; "" if the report is complete."""
        for name, is_pending in self._pending_sources.items():
            if is_pending():
                return name
        times_s = {name: self._checked_s.get(name, -math.inf) for name in self._checks}
        oldest = min(times_s, key=lambda name: times_s[name], default="")
        is_stale = oldest and self._clock.now_s() - times_s[oldest] > _MAX_RESULT_AGE_S
        return oldest if is_stale else ""

    def get_age_s(self) -> float:
        """Return the age of the oldest result of a check; 0 without one."""
        now_s = self._clock.now_s()
        return now_s - min(self._checked_s.values(), default=now_s)

    def set_path_source(
        self,
        list_broken: Callable[[], Iterable[BrokenPath]],
        probe_now: Callable[[], Awaitable[Iterable[BrokenPath]]] | None = None,
    ) -> None:
        """Set the source of broken network paths. `skep doctor` refreshes it with `probe_now`."""
        self._path_sources["the tunnels"] = list_broken
        if probe_now is not None:
            self._probes["the tunnels"] = probe_now

    def build_report(self) -> HealthReport:
        """Build a health report. A source that raises an exception is reported as a problem."""
        failures: list[NodeProblem] = []
        paths = _collect(self._path_sources, failures)
        problems = _collect(self._problem_sources, failures)
        return sanitize_report(
            HealthReport(
                broken_paths=tuple(paths),
                problems=(*problems, *failures),
                task_problems=tuple(self.list_task_problems()),
                silent_node_ids=tuple(self.list_silent_nodes()),
                link_mtu_bytes=self.get_link_mtu(),
            )
        )

    async def probe(self) -> HealthReport:
        """Run all checks and probe all tunnels now, and return a fresh health report."""
        await self._run_checks()
        failures = []
        for name, probe_now in self._probes.items():
            try:
                await probe_now()
            except Exception as error:  # a failed probe is reported as a problem
                failures.append(describe_failed_check(name, error))
        report = self.build_report()
        return replace(report, problems=(*report.problems, *failures))

    async def repeat_checks(self) -> Never:
        """Run the checks periodically until cancelled, even while disconnected from the leader."""
        while True:
            await self._run_checks()
            has_problems = any(self._check_results.values())
            await self._clock.sleep(_RECHECK_INTERVAL_S if has_problems else _CHECK_INTERVAL_S)

    async def _run_checks(self) -> None:
        for name, check in self._checks.items():
            try:
                async with asyncio.timeout(_CHECK_TIMEOUT_S):
                    self._check_results[name] = [*await check()]
            except Exception as error:  # a failed check is reported as a problem
                self._check_results[name] = [describe_failed_check(name, error)]
            self._checked_s[name] = self._clock.now_s()


def _collect(sources: dict[str, Callable[[], Iterable[T]]], failures: list[NodeProblem]) -> list[T]:
    results: list[T] = []
    for name, source in sources.items():
        try:
            results += source()
        except Exception as error:
            failures.append(describe_failed_check(name, error))
    return results


def describe_failed_check(name: str, error: Exception) -> NodeProblem:
    """Return a warning for a check that failed to run."""
    message = f"the check of {name} failed: {str(error) or type(error).__name__}"
    return NodeProblem(reason="check-failed", message=message, is_error=False)
