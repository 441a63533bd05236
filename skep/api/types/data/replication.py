"""The roles of the members of a replication group."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct


class MemberRole(StrEnum):
    """The result of a member's role probe. A probe that gets no answer leaves the role unknown."""

    UNKNOWN = "unknown"
    PRIMARY = "primary"
    STANDBY = "standby"


class ReplicationStatus(Struct, frozen=True, gc=False):
    """A member's role. `IsSynced` marks a standby that could take over without loss."""

    Role: MemberRole = MemberRole.UNKNOWN
    IsSynced: bool = False
