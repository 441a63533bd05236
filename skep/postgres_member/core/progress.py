"""Tells a standby that advances from a standby that repeats a failed attempt."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple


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


def is_known_not_to_stream(status: Mapping[str, object]) -> bool:
    """Return whether Patroni's status shows a server that is down or does not stream.

    The state is "unknown" if a running server answers no query. It may be only busy.
    """
    is_known = status.get("state", "unknown") != "unknown"
    return is_known and status.get("replication_state") != "streaming"
