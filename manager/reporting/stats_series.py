"""Resource usage time series, packed into one `bytearray` per object.

    header: newest sample, totals, newest point │ oldest point │ … │ second newest point

Time is divided into fixed intervals (steps). A point is the mean usage in one step, as four 32-bit
floats, or NaNs if the step has no samples. A series grows by one point per step until it covers an
hour. Storing the same numbers as Python objects would take eight times as much memory.
"""

from __future__ import annotations

import math
import struct
from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from skep.api.types.monitoring.usage import Usage, UsageSample

RETENTION_S: Final = 3600

# Header fields: the newest sample (time, window, usage), the totals, the newest point, and that
# point's weight (the seconds that its samples cover).
_HEADER = struct.Struct("=df4f3d4ff")
_SAMPLE = struct.Struct("=df4f")
_POINT = struct.Struct("=4f")
_NEWEST_POINT = slice(_HEADER.size - _POINT.size - 4, _HEADER.size - 4)
_GAP = _POINT.pack(*[math.nan] * 4)


class TimedSample(Struct, frozen=True, gc=False):
    """Usage in the `window_s` seconds before `time_s`, which is on the leader's monotonic clock."""

    usage: Usage
    time_s: float
    window_s: float


class Totals(Struct, frozen=True, gc=False):
    """The cumulative CPU time and network traffic of a series."""

    cpu_s: float
    receive_bytes: float
    transmit_bytes: float


class SeriesTable:
    """A set of time series with the same resolution, keyed by object id.

    Step N starts at N times `step_s`, minus `epoch_s`.
    """

    def __init__(self, step_s: int, epoch_s: float = 0.0) -> None:
        self.step_s = step_s
        self._epoch_s = epoch_s
        # The newest point is incomplete, so a full hour needs one extra point.
        self._max_points = RETENTION_S // step_s + 1
        self._rows: dict[str, bytearray] = {}

    def list_ids(self) -> list[str]:
        """Return the ids of all series."""
        return list(self._rows)

    def add(self, object_id: str, sample: UsageSample, time_s: float) -> None:
        """Add a sample that was taken at `time_s`, unless the series has a later one."""
        usage, window_s = sample.usage, sample.window_s
        cpu, memory = usage.cpu_cores, usage.memory_bytes
        receive, transmit = usage.receive_bytes_per_s, usage.transmit_bytes_per_s
        row = self._rows.get(object_id)
        if row is None:
            row = self._rows[object_id] = bytearray(_HEADER.pack(-math.inf, *[0] * 13))
        (
            last_s, _, _, _, _, _, cpu_s, received, transmitted,
            mean_cpu, mean_memory, mean_receive, mean_transmit, weight_s,
        ) = _HEADER.unpack_from(row)  # fmt: skip
        if time_s <= last_s:
            return
        if weight_s and (steps := self._get_step(time_s) - self._get_step(last_s)):
            row = self._rows[object_id] = self._advance(row, steps, sample)
            mean_cpu = mean_memory = mean_receive = mean_transmit = weight_s = 0.0
        weight_s += window_s
        fraction = window_s / weight_s
        _HEADER.pack_into(
            row, 0, time_s, window_s, cpu, memory, receive, transmit,
            cpu_s + cpu * window_s,
            received + receive * window_s,
            transmitted + transmit * window_s,
            mean_cpu + (cpu - mean_cpu) * fraction,
            mean_memory + (memory - mean_memory) * fraction,
            mean_receive + (receive - mean_receive) * fraction,
            mean_transmit + (transmit - mean_transmit) * fraction,
            weight_s,
        )  # fmt: skip

    def sum_latest(self, object_ids: Iterable[str], not_before_s: float) -> Usage | None:
        """Return the sum of the newest samples since `not_before_s`; None if there are none."""
        rows = filter(None, map(self._rows.get, object_ids))
        samples = [sample for sample in map(_SAMPLE.unpack_from, rows) if sample[0] >= not_before_s]
        return Usage(*map(sum, [*zip(*samples, strict=True)][2:])) if samples else None

    def get_latest(self, object_id: str, not_before_s: float = -math.inf) -> TimedSample | None:
        """Return the newest sample; None if there is none since `not_before_s`."""
        row = self._rows.get(object_id)
        if row is None:
            return None
        time_s, window_s, cpu, memory, receive, transmit = _SAMPLE.unpack_from(row)
        if time_s < not_before_s:
            return None
        return TimedSample(Usage(cpu, memory, receive, transmit), time_s, window_s)

    def get_totals(self, object_id: str) -> Totals | None:
        """Return the totals since the series began."""
        row = self._rows.get(object_id)
        return None if row is None else Totals(*_HEADER.unpack_from(row)[6:9])

    def get_mean(self, object_id: str, step: int) -> Usage | None:
        """Return the mean usage in one step; None if the step has no samples."""
        row = self._rows.get(object_id)
        if row is None:
            return None
        age = self._get_step(_SAMPLE.unpack_from(row)[0]) - step
        if not 0 <= age <= (len(row) - _HEADER.size) // _POINT.size:
            return None
        offset = len(row) - age * _POINT.size if age else _NEWEST_POINT.start
        point = _POINT.unpack_from(row, offset)
        return None if math.isnan(point[0]) else Usage(*point)

    def get_history(
        self, object_id: str, since_s: float, now_s: float
    ) -> tuple[float, list[Usage | None]]:
        """Return the start of the step that contains `since_s`, and each step's mean from then on.

        Steps without samples are None. The history is at most an hour long.
        """
        last_step = self._get_step(now_s)
        first_step = max(self._get_step(since_s), last_step - self._max_points + 1)
        by_step: dict[int, Usage] = {}
        if (row := self._rows.get(object_id)) is not None:
            points = list(_POINT.iter_unpack(_get_points(row)))
            oldest_step = self._get_step(_SAMPLE.unpack_from(row)[0]) - len(points) + 1
            by_step = {
                step: Usage(*point)
                for step, point in enumerate(points, oldest_step)
                if step >= first_step and not math.isnan(point[0])
            }
        steps = range(first_step, last_step + 1)
        return first_step * self.step_s - self._epoch_s, [by_step.get(step) for step in steps]

    def remove(self, object_id: str) -> None:
        """Forget a series, if it exists."""
        self._rows.pop(object_id, None)

    def _get_step(self, time_s: float) -> int:
        return int((time_s + self._epoch_s) // self.step_s)

    def _advance(self, row: bytearray, steps: int, sample: UsageSample) -> bytearray:
        """Return a copy of a row, advanced by `steps` to make room for a new point.

        Skipped steps within the sample's window are backfilled with its usage.
        """
        skipped = min(steps - 1, self._max_points)
        backfilled = min(skipped, int(sample.window_s // self.step_s))
        usage = sample.usage
        point = _POINT.pack(
            usage.cpu_cores,
            usage.memory_bytes,
            usage.receive_bytes_per_s,
            usage.transmit_bytes_per_s,
        )
        points = _get_points(row) + _GAP * (skipped - backfilled) + point * backfilled
        return row[: _HEADER.size] + points[-(self._max_points - 1) * _POINT.size :]


def _get_points(row: bytearray) -> bytearray:
    """Return all points of a row, oldest first."""
    return row[_HEADER.size :] + row[_NEWEST_POINT]
