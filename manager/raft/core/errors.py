"""Errors of the consensus core. Errors that reach users descend from SkepError."""

from __future__ import annotations

from skep.api.errors import Conflict, InvalidArgument, Unavailable
from skep.api.swarm_errors import DamagedState


class ProposalDropped(Unavailable):
    """The proposal was not accepted. No log contains it, so the caller may propose it again."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"proposal dropped: {reason}")
        self.reason = reason


class ProposalTooLarge(InvalidArgument):
    """The entry exceeds the configured size limit."""

    def __init__(self, size_bytes: int, limit_bytes: int) -> None:
        super().__init__(f"proposal of {size_bytes} bytes is over the limit of {limit_bytes}")


class ChangeRefused(Conflict):
    """The conf change is invalid for the current configuration, or another is pending."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


class ChangePending(ChangeRefused):
    """An earlier conf change has not been applied yet."""


class MessageRefused(InvalidArgument):
    """The message is malformed or misrouted; the state has not changed."""


class LogCorrupt(DamagedState):
    """The stored state is inconsistent. It is never repaired by truncating the log."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"the raft log contradicts itself: {reason}")


class LogForked(DamagedState):
    """The member and the leader have committed different entries."""

    def __init__(self) -> None:
        super().__init__(
            "the raft log has other committed changes than the leader's, because managers went "
            "on from an old copy of their disks. Only this manager has its newer changes: to keep "
            'them, see "When managers are lost" in docs/reference/swarm.md. Otherwise replace it'
        )


class EntriesCompacted(LookupError):
    """Storage no longer has the entries: a snapshot has replaced them."""


class EntriesUnavailable(LookupError):
    """Storage does not have the entries yet."""


class SnapshotUnavailable(LookupError):
    """Storage cannot provide a snapshot now; a later attempt may succeed."""
