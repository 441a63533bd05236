"""A clock for timestamps and delays that never goes backwards when the leader changes."""

from __future__ import annotations

from skep.process.times import HOUR_NS

_SLEW_DIVISOR = 16
_MAX_OFFSET_NS = HOUR_NS


class LeaderTime:
    """A clock that never falls behind the cluster's latest timestamp.

    Without it, a leader whose clock is behind the previous leader's, or was set back, would wait
    for deadlines that have already passed. The offset from the local clock is slewed away at 1/16
    of the elapsed time. Timestamps more than an hour ahead are ignored.

    Units:   nanoseconds since the epoch.
    """

    def __init__(self) -> None:
        self._newest_ns = 0
        self._offset_ns = 0
        self._last_clock_ns = 0

    def observe(self, timestamp_ns: int) -> None:
        """Record another leader's timestamp."""
        self._newest_ns = max(self._newest_ns, timestamp_ns)

    def now_ns(self, clock_ns: int) -> int:
        """Return the cluster time that corresponds to a reading of the local clock."""
        elapsed_ns = max(clock_ns - self._last_clock_ns, 0)
        offset_ns = max(
            self._offset_ns - elapsed_ns // _SLEW_DIVISOR, self._newest_ns - clock_ns, 0
        )
        if offset_ns > _MAX_OFFSET_NS:
            offset_ns = 0
        self._offset_ns, self._last_clock_ns = offset_ns, clock_ns
        self._newest_ns = clock_ns + offset_ns
        return self._newest_ns
