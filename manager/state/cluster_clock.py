"""A manager's copy of the cluster time, and the evidence for it. `manager.clock` keeps it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from threading import RLock
from typing import Final

from manager.state.core.leader_time import LeaderTime
from manager.state.core.query import View
from manager.state.queries.compatibility import is_change_disabled
from skep.api.behavior_changes.v0_5 import WRONG_LEADER_CLOCKS
from skep.api.errors import Unavailable
from skep.process.times import MAX_SKEW_NS

_READING_PERIODS: Final = 3


class ClockInDoubt(Unavailable):
    """The leader cannot tell the time, so it signs nothing."""

    def __init__(self) -> None:
        super().__init__(
            "the leader signs nothing until its nodes confirm its clock: synchronize the clocks, "
            "as with `timedatectl set-ntp true`, and try again in a minute"
        )


class ClusterClock:
    """Implements `Clock` with the cluster time, for any thread.

    is_trusted:     False while the nodes contradict the time, or have yet to confirm it.
    problem:        on the leader, why its machine's clock is considered wrong; otherwise "".
    last_entry_ns:  the timestamp of the last applied log entry; 0 without one.
    """

    def __init__(
        self,
        wall_ns: Callable[[], int],
        now_s: Callable[[], float] | None = None,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        """Without the monotonic `now_s`, each advance of the wall clock counts as elapsed time."""
        self.wall_ns = wall_ns
        self._now_s = now_s
        self._sleep = sleep
        self._lock = RLock()
        self._time = LeaderTime(*self._read_clocks())
        self._readings: dict[str, tuple[int, float]] = {}
        self.is_trusted = True
        self.problem = ""
        self.last_entry_ns = 0

    def now_ns(self) -> int:
        """Return the cluster time in nanoseconds since the epoch."""
        with self._lock:
            return self._time.advance(*self._read_clocks())

    def now_s(self) -> float:
        """Return monotonic seconds."""
        return self.wall_ns() / 1e9 if self._now_s is None else self._now_s()

    async def sleep(self, seconds: float) -> None:
        """Sleep for this long."""
        await self._sleep(seconds)

    @property
    def wall_offset_ns(self) -> int:
        """How far this machine's clock is ahead of the cluster time."""
        return self.wall_ns() - self.now_ns()

    @property
    def epoch_ns(self) -> int:
        """The cluster time at which the monotonic clock showed 0."""
        return self.now_ns() - round(self.now_s() * 1e9)

    @property
    def lead_ns(self) -> int:
        """How far the last entry's timestamp has pushed the time ahead."""
        return self._time.lead_ns

    def observe(self, timestamp_ns: int) -> None:
        """Record the timestamp of a log entry."""
        with self._lock:
            self.now_ns()
            self._time.observe(timestamp_ns)
        self.last_entry_ns = timestamp_ns

    def step(self, step_ns: int) -> None:
        """Move the cluster time. The leader's loops must not be running, unless the step is 0."""
        with self._lock:
            self._time.step(step_ns)

    def record_reading(self, node_id: str, time_ns: int, period_s: float) -> None:
        """Record the time on a node's clock, which it sends once in each period."""
        now_s = self.now_s()
        self._readings[node_id] = time_ns - round(now_s * 1e9), now_s + _READING_PERIODS * period_s

    def list_node_offsets_ns(self, own_id: str) -> list[int]:
        """Return how far the other nodes' clocks are ahead, according to their recent readings."""
        now_s, epoch_ns = self.now_s(), self.epoch_ns
        readings = self._readings
        readings.pop(own_id, None)
        offsets_ns = [ns - epoch_ns for ns, expiry_s in readings.values() if expiry_s >= now_s]
        if len(offsets_ns) < len(readings):
            self._readings = {id_: one for id_, one in readings.items() if one[1] >= now_s}
        return offsets_ns

    @property
    def may_sign(self) -> bool:
        """Whether the time is trusted, and this machine's clock is close to it."""
        return self.is_trusted and abs(self.wall_offset_ns) <= MAX_SKEW_NS

    def read_signing_time_ns(self, view: View) -> int:
        """Return the time for a certificate or token. Errors: ClockInDoubt."""
        if self.may_sign:
            return self.now_ns()
        if is_change_disabled(view, WRONG_LEADER_CLOCKS):
            return self.wall_ns()
        raise ClockInDoubt

    def _read_clocks(self) -> tuple[int, int]:
        wall_ns = self.wall_ns()
        return wall_ns, wall_ns if self._now_s is None else round(self._now_s() * 1e9)
