"""Choose the member of a replication group to which this node sends its clients.

            a claim             it denies the role,                that lasts
    none ───────────► OPEN ─────────────────────────► SUSPENDED ──────────────► CLOSED
                       ▲        or is lost                │                       │
                       └───────────── it claims the role, or another member does ─┘

Only an answer ends a role, or the loss of the path together with silence. A slow probe, or a daemon
that is away, changes nothing until another member claims the role. Time is counted in rounds of
questions, so a stall of this node makes nothing overdue.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from skep.api.types.replication import MemberRole

_MAX_SAMPLE_AGE_S: Final = 3.0


class RoleSample(NamedTuple):
    """The last result of a local member's role probe, and its time on the monotonic clock."""

    role: MemberRole
    time_s: float

    def get_role(self, now_s: float) -> MemberRole:
        """Return the role, which becomes unknown while the next probe hangs."""
        return self.role if now_s - self.time_s <= _MAX_SAMPLE_AGE_S else MemberRole.UNKNOWN
