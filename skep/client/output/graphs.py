"""Draw a series of values as a line of bars."""

from __future__ import annotations

import math
import sys
from collections.abc import Sequence
from typing import TypeVar

Number = TypeVar("Number", int, float)

_WIDTH = 16
_BARS, _ASCII_BARS = "▁▂▃▄▅▆▇█", "_.-=+*#@"


def draw_graph(values: Sequence[float | None], min_scale: float) -> str:
    """Draw a sparkline from 0 to the peak. Each bar is its bucket's maximum; gaps are blank."""
    bars = _BARS if "utf" in (sys.stdout.encoding or "").lower() else _ASCII_BARS
    scale = max(min_scale, find_peak(values) or 0)
    step = math.ceil(len(values) / _WIDTH)
    ends = reversed(range(len(values), 0, -step))
    peaks = (find_peak(values[max(end - step, 0) : end]) for end in ends)
    return "".join(
        " " if peak is None else bars[round(peak / scale * (len(bars) - 1))] for peak in peaks
    )


def find_peak(values: Sequence[Number | None]) -> Number | None:
    """Return the largest value; None if there is none."""
    return max((value for value in values if value is not None), default=None)
