"""Tells a standby that advances from a standby that repeats a failed attempt."""

from __future__ import annotations

import re
from typing import NamedTuple

_RECEIVED = re.compile(r"walreceiver streaming ([0-9A-F]+)/([0-9A-F]+)")
_SEGMENT = re.compile(r"startup (?:recovering|waiting for) ([0-9A-F]{24})")


class ReplayProgress(NamedTuple):
    """The positions that a standby has received and replayed, and the log file that it reads."""

    received: int = 0
    replayed: int = 0
    segment: str = ""

    def advance(self, sample: ReplayProgress) -> ReplayProgress:
        """Return the highest values, since each attempt starts again at a lower position."""
        return ReplayProgress(
            max(self.received, sample.received),
            max(self.replayed, sample.replayed),
            max(self.segment, sample.segment),
        )


def parse_process_titles(titles: str) -> ReplayProgress:
    """Return the progress that PostgreSQL's processes show, also while queries fail or time out."""
    positions = (int(high, 16) << 32 | int(low, 16) for high, low in _RECEIVED.findall(titles))
    return ReplayProgress(
        received=max(positions, default=0), segment=max(_SEGMENT.findall(titles), default="")
    )
