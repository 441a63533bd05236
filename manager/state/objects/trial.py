"""The parameters and the progress of a trial restore, which its `VolumeOperation` stores."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct, field


class TrialOutcome(StrEnum):
    """How a trial has ended."""

    PROVEN = "proven"
    FAILED = "failed"
    """The backup cannot be restored, or its database does not work on it."""
    INCONCLUSIVE = "inconclusive"
    """The trial's own limits may be the cause: it has no network, and little room."""
    INTERRUPTED = "interrupted"
    """The cause may pass by itself, as the loss of a node does."""


class TrialReplica(Struct, frozen=True, kw_only=True):
    """A replica that a trial runs on the restored data.

    starts:             its command runs. Otherwise its container only serves the queries.
    is_self_contained:  it needs no other service, so a failed start counts against the backup.
    evidence:           what it has shown; "" until it has passed.
    """

    service_id: str
    slot: int
    starts: bool
    is_self_contained: bool
    queries: list[str] = field(default_factory=list)
    task_id: str = ""
    evidence: str = ""


class Trial(Struct, frozen=True, kw_only=True):
    """A trial of the volumes in its operation's `restore`.

    memory_bytes:  the most memory that the node can spare for a task; 0 until it was asked.
    outcome:       stays `INTERRUPTED` unless the driver reaches a verdict.
    inputs_digests:  by volume, identifies the load command and the database's image at the start.
    """

    replicas: list[TrialReplica] = field(default_factory=list)
    memory_bytes: int = 0
    outcome: TrialOutcome = TrialOutcome.INTERRUPTED
    inputs_digests: dict[str, str] = field(default_factory=dict)
