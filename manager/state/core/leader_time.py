"""The cluster time: a clock for timestamps and delays that jumps only when it is set."""

from __future__ import annotations

from typing import Final

from skep.process.times import SECOND_NS

TOLERANCE_NS: Final = 10 * SECOND_NS
"""Two clocks that differ by at most this much are synchronized."""

_SLEW_DIVISOR: Final = 16


class LeaderTime:
    """A clock that advances with monotonic time, and is never behind the last log entry.

    It follows the wall clock within `TOLERANCE_NS`: forwards at once, and backwards by losing 1/16
    of the elapsed time. It ignores a larger difference.

    now_ns:   nanoseconds since the epoch, as of the last call to `advance`.
    lead_ns:  the part of `now_ns` that rests only on the last entry's timestamp.
    """

    def __init__(self, wall_ns: int, monotonic_ns: int) -> None:
        self.now_ns = wall_ns
        self.lead_ns = 0
        self._monotonic_ns = monotonic_ns

    def advance(self, wall_ns: int, monotonic_ns: int) -> int:
        """Return the time at these readings of the local clocks."""
        elapsed_ns = max(monotonic_ns - self._monotonic_ns, 0)
        self._monotonic_ns = monotonic_ns
        self.now_ns += elapsed_ns
        if abs(wall_ns - self.now_ns) <= TOLERANCE_NS:
            self.now_ns = max(wall_ns, self.now_ns - elapsed_ns // _SLEW_DIVISOR)
            self.lead_ns = min(self.lead_ns, self.now_ns - wall_ns)
        return self.now_ns

    def observe(self, timestamp_ns: int) -> None:
        """Record an entry's timestamp. It replaces the last one, since a leader may step back."""
        own_ns = self.now_ns - self.lead_ns
        self.now_ns = max(own_ns, timestamp_ns)
        self.lead_ns = self.now_ns - own_ns

    def step(self, step_ns: int) -> None:
        """Move the time, which then no longer rests on the last entry."""
        self.now_ns += step_ns
        self.lead_ns = 0
