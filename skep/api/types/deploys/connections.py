"""Counts of connections to tasks, which managers use to evaluate rollouts.

Agents send them to managers, in the messages of `protos/connections.py`; clients never see them.
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct


class ConnectionCount(Struct, frozen=True, gc=False):
    """Counts of TCP connections to one port.

    begun: connection attempts. refused: attempts that were reset.
    unanswered: attempts that timed out.
    """

    begun: int = 0
    refused: int = 0
    unanswered: int = 0

    def __add__(self, other: ConnectionCount) -> ConnectionCount:
        return ConnectionCount(
            self.begun + other.begun,
            self.refused + other.refused,
            self.unanswered + other.unanswered,
        )

    @property
    def failed(self) -> int:
        """The number of failed connections."""
        return self.refused + self.unanswered

    def since(self, before: ConnectionCount) -> ConnectionCount:
        """Return the increase since an earlier count, or the full count after a counter reset."""
        if self.begun < before.begun:
            return self
        return ConnectionCount(
            self.begun - before.begun,
            max(self.refused - before.refused, 0),
            max(self.unanswered - before.unanswered, 0),
        )


ConnectionCounts = Mapping[tuple[str, int], ConnectionCount]
"""Connection counts by task id and port."""
