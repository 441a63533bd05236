"""The leader's store of request counts: validates the gateways' reports, and serves queries.

    by service    steps of 15 s    2 minutes    complete after one heartbeat
    by revision   steps of 15 s    2 minutes    late by up to `task_period_s`
    by task       steps of 15 s    2 minutes    late by up to `task_period_s`
    by service    steps of 5 min   a day        `history.py`; also from earlier leaders

Requests count in the step in which their report arrives. Each gateway reports once per heartbeat,
so steps hold different numbers of its reports: compare shares of requests, or rates over a minute.
Times are on the leader's monotonic clock.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from math import ceil
from typing import Final

from msgspec import Struct

from manager.reporting.history import History
from manager.reporting.traffic_series import CountSeries, pack_count, unpack_count
from manager.reporting.traffic_steps import OpenSteps
from manager.state.core.query import View
from manager.state.objects.task import Task
from manager.state.queries.revisions import find_revision_number
from skep.api.types.monitoring.traffic import MAX_REPORT_ROWS, MAX_REPORT_WINDOW_S, TrafficReport
from skep.api.types.networking.gateway import RequestCount

STEP_S: Final = 15
MAX_TASK_ROWS_PER_S: Final = 2000
"""The maximum cluster-wide rate of counts by task. Each costs the leader a few microseconds."""

_KEPT_STEPS = 8
# A report is late if it reaches back further than this, and than three heartbeat periods.
_LATE_FLOOR_S = 30.0
_LATE_PERIODS = 3


class _TaskCounts(Struct):
    """A task's series, and the series of the revision that `spec_version` belongs to."""

    series: CountSeries
    spec_version: int
    revision: CountSeries


class TrafficStore:
    """The request counts of one leadership term, which began at `started_s`.

    get_period_s:  returns the heartbeat period.
    epoch_s:       the wall clock minus the monotonic clock, to which the history's steps align.

    A query covers the steps that start at `since_s` or later.
    """

    def __init__(
        self,
        started_s: float,
        get_period_s: Callable[[], float] = float,
        history: History | None = None,
        epoch_s: float = 0.0,
    ) -> None:
        self.epoch_s = epoch_s
        self.history = history or History()
        self.open_steps = OpenSteps(started_s, epoch_s)
        self._get_period_s = get_period_s
        self._services: dict[str, CountSeries] = {}
        self._revisions: dict[str, dict[int, CountSeries]] = {}
        self._tasks: dict[str, _TaskCounts] = {}
        # By node id: the id of the last report, and the size of the last one with counts by task.
        self._last_reports: dict[str, tuple[str, int]] = {}
        self._task_rows: dict[str, int] = {}
        self._total_task_rows = 0

    @property
    def task_period_s(self) -> float:
        """The mean time between a node's counts by task, if longer than the heartbeat period."""
        return self._total_task_rows / MAX_TASK_ROWS_PER_S

    @property
    def has_reports(self) -> bool:
        """Whether any node has reported in this term."""
        return bool(self._last_reports)

    def record(self, view: View, node_id: str, report: TrafficReport, now_s: float) -> None:
        """Add a node's report, unless it is a repetition.

        Counts of unknown services are skipped, as are counts by task whose task belongs to another
        service. A late report adds to the totals, but not to the recent steps: its errors are over.

        Errors:  ValueError for a malformed report, of which nothing is added.
        """
        instance, sequence = self._last_reports.get(node_id, ("", -1))
        if report.instance == instance and report.sequence <= sequence:
            return
        _check_limits(report)
        by_service = [(id_, pack_count(count)) for id_, count in report.services.items()]
        by_task = [(row, pack_count(row.count)) for row in report.tasks]
        self._last_reports[node_id] = report.instance, report.sequence
        late_s = max(_LATE_FLOOR_S, _LATE_PERIODS * self._get_period_s())
        step = None if report.age_s + report.window_s > late_s else int(now_s // STEP_S)
        by_service = [row for row in by_service if self._add_to_service(view, *row, step)]
        self.open_steps.add(by_service, now_s - report.age_s, report.window_s)
        tasks = view.tasks
        for row, packed in by_task:
            task = tasks.get(row.task_id)
            if task is None or task.service_id != row.service_id:
                continue
            counts = self._tasks.get(task.id)
            if counts is None or counts.spec_version != task.spec_version:
                counts = self._track_task(view, task)
            if step is None:
                counts.series.add_to_total(packed)
                counts.revision.add_to_total(packed)
            else:
                counts.series.add(packed, step, _KEPT_STEPS)
                counts.revision.add(packed, step, _KEPT_STEPS)
        if by_task:
            self._set_task_rows(node_id, len(by_task))

    def sum_service(self, service_id: str, since_s: float) -> RequestCount:
        """Return a service's requests, including those that the gateways answered themselves."""
        return _sum_since(self._services.get(service_id), since_s)

    def sum_revisions(self, service_id: str, since_s: float) -> dict[int, RequestCount]:
        """Return the requests that reached a service's tasks, by revision; 0 if it is unknown."""
        counts = {
            number: _sum_since(series, since_s)
            for number, series in sorted(self._revisions.get(service_id, {}).items())
        }
        return {number: count for number, count in counts.items() if count != RequestCount()}

    def sum_task(self, task_id: str, since_s: float) -> RequestCount:
        """Return a task's requests."""
        counts = self._tasks.get(task_id)
        return _sum_since(counts.series if counts else None, since_s)

    def list_timely_totals(self) -> list[tuple[str, int]]:
        """Return each service's packed requests since the term began, without late reports."""
        return [
            (service_id, series.total - series.late_total if series.late_total else series.total)
            for service_id, series in self._services.items()
        ]

    def get_service_total(self, service_id: str) -> RequestCount:
        """Return a service's requests since the term began."""
        series = self._services.get(service_id)
        return unpack_count(0 if series is None else series.total)

    def get_revision_totals(self, service_id: str) -> dict[int, RequestCount]:
        """Return the requests to a service's tasks since the term began, by revision."""
        revisions = sorted(self._revisions.get(service_id, {}).items())
        return {number: unpack_count(series.total) for number, series in revisions}

    def get_task_total(self, task_id: str) -> RequestCount:
        """Return a task's requests since the term began."""
        counts = self._tasks.get(task_id)
        return unpack_count(0 if counts is None else counts.series.total)

    def list_task_ids(self) -> list[str]:
        """Return the tasks that have counts."""
        return list(self._tasks)

    def prune_tasks(self, view: View, task_ids: Iterable[str]) -> None:
        """Forget those of these tasks that were removed."""
        for task_id in task_ids:
            if task_id not in view.tasks:
                self._tasks.pop(task_id, None)

    def prune(self, view: View) -> None:
        """Forget removed services, revisions and nodes."""
        self._services = {id_: s for id_, s in self._services.items() if id_ in view.services}
        self._revisions = {id_: r for id_, r in self._revisions.items() if id_ in view.services}
        for service_id, revisions in self._revisions.items():
            for number in list(revisions):
                if number and f"{service_id}.{number}" not in view.revisions:
                    del revisions[number]
        for node_id in [id_ for id_ in self._last_reports if id_ not in view.nodes]:
            self._set_task_rows(node_id, 0)
            del self._last_reports[node_id], self._task_rows[node_id]

    def _add_to_service(self, view: View, service_id: str, packed: int, step: int | None) -> bool:
        """Add a count to a service's series; return False if the service does not exist."""
        series = self._services.get(service_id)
        if series is None:
            if service_id not in view.services:
                return False
            series = self._services[service_id] = CountSeries()
        if step is None:
            series.add_to_total(packed)
        else:
            series.add(packed, step, _KEPT_STEPS)
        return True

    def _track_task(self, view: View, task: Task) -> _TaskCounts:
        known = self._tasks.get(task.id)
        revisions = self._revisions.setdefault(task.service_id, {})
        revision = revisions.setdefault(find_revision_number(view, task), CountSeries())
        series = CountSeries() if known is None else known.series
        counts = self._tasks[task.id] = _TaskCounts(series, task.spec_version, revision)
        return counts

    def _set_task_rows(self, node_id: str, rows: int) -> None:
        self._total_task_rows += rows - self._task_rows.get(node_id, 0)
        self._task_rows[node_id] = rows


def _sum_since(series: CountSeries | None, since_s: float) -> RequestCount:
    return unpack_count(0 if series is None else series.sum_since(ceil(since_s / STEP_S)))


def _check_limits(report: TrafficReport) -> None:
    """Check a report's size and times; NaN fails every comparison."""
    if max(len(report.services), len(report.tasks), len(report.instance)) > MAX_REPORT_ROWS:
        raise ValueError("a traffic report is too large")
    if not all(0 <= time_s <= MAX_REPORT_WINDOW_S for time_s in (report.window_s, report.age_s)):
        raise ValueError("the times of a traffic report are out of range")
