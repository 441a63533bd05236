"""The leader's store of usage and request counts: validates node reports, and serves queries."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import Enum, auto
from math import inf
from typing import Final
from zlib import crc32

from manager.reporting.history import FINE_STEP_S, History
from manager.reporting.stats_series import RETENTION_S, SeriesTable, TimedSample
from manager.reporting.traffic_store import TrafficStore
from manager.state.core.query import View
from skep.api.types.monitoring.cluster_stats import NodeDisk
from skep.api.types.monitoring.traffic import TrafficReport
from skep.api.types.monitoring.usage import UsageReport, UsageSample
from skep.api.types.nodes import has_engine

STEP_S: Final = FINE_STEP_S
TASK_STEP_S: Final = 300

MAX_SAMPLES_PER_S: Final = 10_000
"""The maximum cluster-wide sample rate. Each sample costs the leader a few microseconds."""
_THROTTLE_FACTOR = 4
_MAX_JITTER = 1.25

# A sample goes stale after three heartbeat or sampling periods, but no sooner than this.
_MAX_AGE_FLOOR_S = 15.0
_MAX_AGE_PERIODS = 3
_MIN_WINDOW_S = 0.001
_MAX_WINDOW_S = 24 * 3600.0
_MAX_VALUE = 1e15


class ReportProblem(Enum):
    """Why a node's last heartbeat had no usable report."""

    UNSUPPORTED = auto()
    MALFORMED = auto()


class StatsStore:
    """The samples of one leadership term. All times are on the leader's monotonic clock.

    started_s:     when the term began.
    get_period_s:  returns the heartbeat period.
    history:       the closed steps, which outlive the term.
    epoch_s:       the wall clock minus the monotonic clock, when the term began.

    `sample_period_s` is the mean sampling interval. Samples are sent with heartbeats, so the
    effective interval is never shorter than the heartbeat period.
    """

    def __init__(
        self,
        started_s: float,
        get_period_s: Callable[[], float] = float,
        history: History | None = None,
        epoch_s: float = 0.0,
    ) -> None:
        self.started_s = started_s
        self.epoch_s = epoch_s
        self.history = history or History()
        self.traffic = TrafficStore(started_s, get_period_s, self.history, epoch_s)
        self.nodes = SeriesTable(STEP_S, epoch_s)
        self.services = SeriesTable(STEP_S, epoch_s)
        self.tasks = SeriesTable(TASK_STEP_S)
        self.disks: dict[str, NodeDisk] = {}
        self.problems: dict[str, ReportProblem] = {}
        # The problem of a node's last traffic report, and its time.
        self.traffic_problems: dict[str, tuple[ReportProblem, float]] = {}
        self.sample_period_s = 0.0
        self._get_period_s = get_period_s
        self._throttled_at_s = -inf

    @property
    def max_age_s(self) -> float:
        """The age at which a sample becomes stale."""
        return max(
            _MAX_AGE_PERIODS * max(self._get_period_s(), self.sample_period_s), _MAX_AGE_FLOOR_S
        )

    @property
    def extra_wait_s(self) -> float:
        """Extra time to wait for a first sample if the heartbeat or sampling period is long."""
        return self.max_age_s - _MAX_AGE_FLOOR_S

    @property
    def report_delay_s(self) -> float:
        """The time after which all nodes have reported a moment's usage and requests."""
        return self._get_period_s() + _MAX_JITTER * self.sample_period_s + 1

    def get_clock_shift_s(self, now_s: float, now_ns: int) -> int:
        """Return how far the wall clock has been set since the term began, in whole steps."""
        return round((now_ns / 1e9 - now_s - self.epoch_s) / STEP_S) * STEP_S

    def compute_node_period_s(self, node_id: str) -> float:
        """Return a node's sampling period, jittered so that nodes do not all report at once."""
        return self.sample_period_s * _get_jitter(node_id)

    def compute_traffic_period_s(self, node_id: str) -> float:
        """Return the time between a node's request counts by task, likewise jittered."""
        return self.traffic.task_period_s * _get_jitter(node_id)

    def slow_down(self, now_s: float) -> None:
        """Temporarily reduce the sampling rate because the leader is busy."""
        self._throttled_at_s = now_s

    def update_period(self, task_count: int, now_s: float) -> None:
        """Adapt `sample_period_s` to the size of the cluster."""
        period_s = task_count / MAX_SAMPLES_PER_S
        # Shorten the period gradually after throttling, or recent samples would go stale at once.
        throttled_period_s = _THROTTLE_FACTOR * period_s - (now_s - self._throttled_at_s)
        self.sample_period_s = max(period_s, throttled_period_s)

    def record(self, view: View, node_id: str, report: UsageReport | None, now_s: float) -> None:
        """Record the usage report from a node's heartbeat; `report` is None if none was sent.

        A malformed report is ignored as a whole. Samples of tasks that are not assigned to the node
        are skipped: the node may not know yet that a task was removed.
        """
        tasks = view.tasks
        self.update_period(len(tasks), now_s)
        if report is None or not _is_valid_report(report):
            problem = ReportProblem.UNSUPPORTED if report is None else ReportProblem.MALFORMED
            self.problems[node_id] = problem
            return
        self.problems.pop(node_id, None)
        time_s = now_s - report.age_s
        if report.node is not None:
            self.nodes.add(node_id, report.node, time_s)
            if report.disk_bytes >= max(report.disk_free_bytes, 1):
                self.disks[node_id] = NodeDisk(report.disk_bytes, report.disk_free_bytes)
            else:
                self.disks.pop(node_id, None)
        for task_id, sample in report.tasks.items():
            task = tasks.get(task_id)
            if task is not None and task.node_id == node_id:
                # Use the stored task's id string as the key, to avoid retaining a second copy.
                self.tasks.add(task.id, sample, time_s)

    def record_traffic(
        self, view: View, node_id: str, reports: Sequence[TrafficReport], now_s: float
    ) -> None:
        """Record the traffic reports of a heartbeat. Errors: ValueError for a malformed report."""
        for report in reports:
            self.traffic.record(view, node_id, report, now_s)
        if reports:
            self.traffic_problems.pop(node_id, None)
        elif (node := view.nodes.get(node_id)) is not None and has_engine(node.description):
            self.traffic_problems[node_id] = ReportProblem.UNSUPPORTED, now_s

    def get_node(self, node_id: str, now_s: float) -> TimedSample | None:
        """Return a node's current sample, if it has one."""
        return self.nodes.get_latest(node_id, now_s - self.max_age_s)

    def get_task(self, task_id: str, now_s: float) -> TimedSample | None:
        """Return a task's current sample, if it has one."""
        return self.tasks.get_latest(task_id, now_s - self.max_age_s)


def _get_jitter(node_id: str) -> float:
    """Return a factor from 0.75 to 1.25."""
    return 0.75 + crc32(node_id.encode()) / 2**33


def _is_valid_report(report: UsageReport) -> bool:
    return (
        0 <= report.age_s <= RETENTION_S
        and (report.node is None or _is_valid_sample(report.node))
        and all(map(_is_valid_sample, report.tasks.values()))
    )


def _is_valid_sample(sample: UsageSample) -> bool:
    """Return whether all values are in range; NaN fails every comparison."""
    usage = sample.usage
    return (
        _MIN_WINDOW_S <= sample.window_s <= _MAX_WINDOW_S
        and 0 <= usage.cpu_cores <= _MAX_VALUE
        and 0 <= usage.memory_bytes <= _MAX_VALUE
        and 0 <= usage.receive_bytes_per_s <= _MAX_VALUE
        and 0 <= usage.transmit_bytes_per_s <= _MAX_VALUE
    )
