"""Collect the gateway's request counts, and keep each report until the leader has confirmed it.

    add ─► sums by service and by task ─► list_reports ─► unconfirmed reports ─► confirm

A heartbeat that fails may still have arrived. So a report is repeated unchanged, and the leader
recognizes it by its sequence number.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from math import inf
from typing import TypeVar

from msgspec.structs import replace

from skep.api.types.monitoring.traffic import (
    MAX_REPORT_ROWS,
    MAX_REPORT_WINDOW_S,
    MAX_REPORTS_PER_HEARTBEAT,
    TaskTraffic,
    TrafficReport,
)
from skep.api.types.networking.gateway import RequestCount

K = TypeVar("K")

# The requests of further tasks count only for their services.
_MAX_WAITING_TASKS = 20 * MAX_REPORT_ROWS


class TrafficBuffer:
    """The counts that the leader does not have yet. Times are on the node's monotonic clock.

    `task_period_s` is the minimum time between reports with counts by task; the leader sets it.
    """

    def __init__(self, instance: str, now_s: float) -> None:
        self.task_period_s = 0.0
        self._instance = instance
        self._sequence = 0
        self._services: dict[str, RequestCount] = {}
        self._tasks: dict[tuple[str, str], RequestCount] = {}
        self._window_start_s = self._window_end_s = now_s
        self._tasks_reported_s = -inf
        # Each report, with the end of its window.
        self._unconfirmed: list[tuple[TrafficReport, float]] = []

    def add(self, rows: Iterable[TaskTraffic], now_s: float) -> None:
        """Add a reading of the gateway."""
        self._window_end_s = now_s
        for row in rows:
            _add_count(self._services, row.service_id, row.count)
            key = row.service_id, row.task_id
            if row.task_id and (key in self._tasks or len(self._tasks) < _MAX_WAITING_TASKS):
                _add_count(self._tasks, key, row.count)

    def list_reports(self, now_s: float) -> list[TrafficReport]:
        """Return the reports for a heartbeat: those not yet confirmed, then the new counts.

        There is always a report, by which the leader knows that this node counts requests.
        """
        self._unconfirmed = [(r, end_s) for r, end_s in self._unconfirmed if r.services or r.tasks]
        if len(self._unconfirmed) < MAX_REPORTS_PER_HEARTBEAT:
            self._unconfirmed.append((self._cut_report(now_s), self._window_end_s))
        return [
            replace(report, age_s=min(now_s - end_s, MAX_REPORT_WINDOW_S))
            for report, end_s in self._unconfirmed
        ]

    def confirm(self) -> None:
        """Forget the reports of the last heartbeat, which the leader has answered."""
        self._unconfirmed.clear()

    def _cut_report(self, now_s: float) -> TrafficReport:
        tasks: dict[tuple[str, str], RequestCount] = {}
        if self._tasks and now_s - self._tasks_reported_s >= self.task_period_s:
            tasks, self._tasks_reported_s = _take_oldest(self._tasks), now_s
        window_s = self._window_end_s - self._window_start_s
        self._window_start_s = self._window_end_s
        self._sequence += 1
        return TrafficReport(
            services=_take_oldest(self._services),
            tasks=tuple(TaskTraffic(*key, count) for key, count in tasks.items()),
            window_s=min(window_s, MAX_REPORT_WINDOW_S),
            instance=self._instance,
            sequence=self._sequence,
        )


def _add_count(counts: dict[K, RequestCount], key: K, count: RequestCount) -> None:
    counts[key] = counts[key] + count if key in counts else count


def _take_oldest(counts: dict[K, RequestCount]) -> dict[K, RequestCount]:
    """Remove and return as many counts as fit into a report."""
    return {key: counts.pop(key) for key in list(islice(counts, MAX_REPORT_ROWS))}
