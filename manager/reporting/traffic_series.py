"""Request counts over time, each packed into one integer.

    lowest bits ─► requests │ errors │ abandoned │ status classes │ latency buckets

Each counter has 64 bits, so the sum of two packed counts is the packed sum of the counts. The
leader adds thousands of counts a second, and this takes a fiftieth of the time of `RequestCount`'s
own addition.
"""

from __future__ import annotations

import struct
from bisect import bisect_left
from collections.abc import Sequence
from typing import Final

from skep.api.types.networking.gateway import LATENCY_BOUNDS_MS, RequestCount, StatusClass

WEIGHT_SCALE: Final = 1 << 10
"""The weight of a whole count. A share of a count is the packed count times a smaller weight."""

_STATUSES = len(StatusClass)
_LATENCIES_START = 3 + _STATUSES
_COUNTERS = _LATENCIES_START + len(LATENCY_BOUNDS_MS) + 1
# Indexed by the number of counters. A reported counter must fit into the lower 32 bits.
_REPORTED = [struct.Struct("<" + "I4x" * length) for length in range(_COUNTERS + 1)]
_SUMMED = struct.Struct(f"<{_COUNTERS}Q")
_STATUS_PADDING = [(0,) * (_STATUSES - length) for length in range(_STATUSES + 1)]


def pack_count(count: RequestCount) -> int:
    """Pack a reported count. Errors: ValueError for too many counters, or one out of range."""
    statuses, latencies = count.statuses, count.latencies
    try:
        packed = _REPORTED[_LATENCIES_START + len(latencies)].pack(
            count.requests,
            count.errors,
            count.abandoned,
            *statuses,
            *_STATUS_PADDING[len(statuses)],
            *latencies,
        )
    except (IndexError, struct.error) as error:
        raise ValueError("a request count is out of range") from error
    return int.from_bytes(packed, "little")


def list_counters(packed: int) -> tuple[int, ...]:
    """Return all counters of a packed count."""
    return _SUMMED.unpack(packed.to_bytes(_SUMMED.size, "little"))


def build_count(counters: Sequence[int]) -> RequestCount:
    """Return the count with these counters, of which trailing zeros may be omitted."""
    if not any(counters):
        return RequestCount()
    requests, errors, abandoned, *rest = (*counters, *[0] * (_COUNTERS - len(counters)))
    statuses, latencies = rest[:_STATUSES], rest[_STATUSES:]
    while latencies and not latencies[-1]:
        latencies.pop()
    # A gateway reads its counters one after the other, so an error may precede its request.
    errors = min(errors, requests)
    return RequestCount(requests, errors, tuple(latencies), abandoned, tuple(statuses))


def unpack_count(packed: int) -> RequestCount:
    """Return the count that a packed count holds."""
    return build_count(list_counters(packed))


class CountSeries:
    """A running total of packed counts, and its value at the start of each recent step."""

    __slots__ = ("_starts", "_steps", "late_total", "total")

    def __init__(self) -> None:
        self.total = self.late_total = 0
        # Only the steps in which a count was added, oldest first.
        self._steps: list[int] = []
        self._starts: list[int] = []

    def add(self, packed: int, step: int, kept_steps: int) -> None:
        """Add a count to the current step, and forget all but the `kept_steps` before it."""
        steps = self._steps
        if not steps or steps[-1] != step:
            expired = bisect_left(steps, step - kept_steps)
            del steps[:expired], self._starts[:expired]
            steps.append(step)
            self._starts.append(self.total)
        self.total += packed

    def add_to_total(self, packed: int) -> None:
        """Add a count that belongs to no recent step."""
        self.total += packed
        self.late_total += packed
        self._starts = [start + packed for start in self._starts]

    def sum_since(self, first_step: int) -> int:
        """Return the packed sum of the kept steps from `first_step` on."""
        index = bisect_left(self._steps, first_step)
        return self.total - self._starts[index] if index < len(self._starts) else 0
