"""Measure and report a manager's lag, and pause node heartbeat deadlines while it lags."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping
from typing import Final

from manager.reporting.finding import FindingSubject, join_names
from manager.state.core.query import View
from manager.state.queries.node_status import is_lost
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level

OVERLOAD_LAG_S: Final = 0.5
"""A manager is overloaded while most work waits at least this long."""
_SAMPLE_COUNT: Final = 9
# Overload ends only after this long without lag, so that the state does not flap under bursty load.
_RECOVERY_S: Final = 10.0

_CLUSTER: Final = FindingSubject("cluster")


class NodeClock:
    """Counts only the time in which the leader could have read a heartbeat.

    The session expiry loop calls `run_for` before each sleep. The clock runs for the requested
    duration, then pauses until the next sleep. Event loop stalls, long or short, therefore never
    count against a node. Every sleep still advances the clock, so all deadlines eventually expire.

    Units:   now_s is seconds of a monotonic clock.
    """

    def __init__(self) -> None:
        self._elapsed_s = 0.0
        self._started_s = 0.0
        self._sleep_s = 0.0

    def read_s(self, now_s: float) -> float:
        """Return the seconds counted so far."""
        return self._elapsed_s + min(now_s - self._started_s, self._sleep_s)

    def run_for(self, sleep_s: float, now_s: float) -> None:
        """Let the clock run for the length of a sleep that starts now."""
        self._elapsed_s = self.read_s(now_s)
        self._started_s, self._sleep_s = now_s, sleep_s


class LagMeter:
    """Computes the lag: the median of the latest wait time samples.

    A single stall does not count as overload, but it sets `is_behind` for a while.

    Units:   now_s is seconds of a monotonic clock.
    """

    def __init__(self) -> None:
        self._samples = deque([0.0] * _SAMPLE_COUNT, maxlen=_SAMPLE_COUNT)
        self._behind_until_s = self._congested_until_s = self._overloaded_until_s = float("-inf")
        self.lag_s = 0.0
        self.is_behind = False
        """Whether any work was recently delayed long enough that peers may have timed out."""
        self.is_congested = False
        """Whether handshakes or registrations were recently slow, so agents may fail to connect."""
        self.is_overloaded = False

    def record(self, wait_s: float, now_s: float, connect_wait_s: float = 0.0) -> None:
        """Add a sample. `connect_wait_s` is the wait time of handshakes and registrations."""
        wait_s = max(wait_s, connect_wait_s)
        self._samples.append(wait_s)
        self.lag_s = sorted(self._samples)[_SAMPLE_COUNT // 2]
        if max(wait_s, self.lag_s) >= OVERLOAD_LAG_S:
            self._behind_until_s = now_s + _RECOVERY_S
        if connect_wait_s >= OVERLOAD_LAG_S:
            self._congested_until_s = now_s + _RECOVERY_S
        if self.lag_s >= OVERLOAD_LAG_S:
            self._overloaded_until_s = now_s + _RECOVERY_S
        self.is_behind = now_s < self._behind_until_s
        self.is_congested = now_s < self._congested_until_s
        self.is_overloaded = now_s < self._overloaded_until_s


def check_overload(lags_s: Mapping[str, float]) -> Iterator[Finding]:
    """Report the overloaded managers, given a mapping from manager name to lag."""
    for name, lag_s in lags_s.items():
        message = f"manager {name} is overloaded: work waits {lag_s:.1f} s, and may be refused"
        yield _CLUSTER.report(Level.WARNING, "overloaded", message, "skep cluster status")


def check_evictions(view: View) -> Iterator[Finding]:
    """Report the lost nodes that are queued to be marked down."""
    if names := [node.display_name for node in view.nodes.scan() if is_lost(node)]:
        message = (
            "many nodes were lost at once, so their tasks are replaced gradually; "
            f"still waiting: {join_names(names)}"
        )
        yield _CLUSTER.report(Level.ERROR, "nodes-lost", message, "skep node ls")
