"""Moves, backups and restores of volumes, as clients see them. Not in Docker's API."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from typing import Final

from msgspec import Struct, field

from skep.api.types.nodes import DrainRequest
from skep.process.printable import sanitize_line
from skep.process.stack_traces import take_last_lines

OUTPUT_LINES: Final = 15


class VolumeOperationKind(StrEnum):
    """What an operation does."""

    MOVE = "move"
    BACKUP = "backup"
    RESTORE = "restore"
    CHECK = "check"
    """Read a repository's data back."""
    PRUNE = "prune"
    """Delete the snapshots that have expired."""
    CLUSTER_BACKUP = "cluster backup"
    TRIAL = "trial"
    """Restore a backup aside, and run its service on it."""
    COPY = "copy"
    """Fill new volumes from those of another stack."""


class VolumeOperationPhase(StrEnum):
    """How far an operation is. `manager/data/operations/core/machine.py` has the transitions."""

    PREPARING = "preparing"
    STOPPING = "stopping"
    FINISHING = "finishing"
    STARTING = "starting"
    COMPLETED = "completed"
    FAILED = "failed"

    @property
    def is_final(self) -> bool:
        """Whether the operation has ended."""
        return self in (VolumeOperationPhase.COMPLETED, VolumeOperationPhase.FAILED)


def select_last_lines(lines: Sequence[str]) -> list[str]:
    """Return the part of a command's output that an operation keeps."""
    return [sanitize_line(line) for line in take_last_lines(lines, OUTPUT_LINES)]


class VolumeOperationStatus(Struct, frozen=True, kw_only=True):
    """An operation and its progress. Nodes are given by name.

    Services: the services that it stops, while it is in progress.
    Message:  what the operation does or waits for; once it has ended, its result or its error.
    Notes:    what else the user should know, such as the name of a copy that was kept.
    Output:   the last lines of a label's command that has failed, if the user may read logs.
    Drains:   the nodes that the leader drains once this move, and their other moves, complete.
    """

    ID: str
    Kind: VolumeOperationKind
    Phase: VolumeOperationPhase
    Volumes: list[str] = field(default_factory=list)
    Services: list[str] = field(default_factory=list)
    Repository: str = ""
    SourceNode: str = ""
    TargetNode: str = ""
    Message: str = ""
    Notes: list[str] = field(default_factory=list)
    Output: list[str] = field(default_factory=list)
    Drains: list[str] = field(default_factory=list)
    DoneBytes: int = 0
    TotalBytes: int = 0
    CreatedAt: str = ""
    UpdatedAt: str = ""


class MoveRequest(Struct, frozen=True, kw_only=True):
    """Move `Volumes`, or all volumes whose home is one of `FromNodes`.

    Node:   the target; by default a node that suits the volumes' services.
    Drain:  drain `FromNodes` once all moves have completed. Until all managers run 0.5.0, the
            moves have no `Drains`, and the client must start the drains.
    """

    Volumes: list[str] = field(default_factory=list)
    FromNodes: list[str] = field(default_factory=list)
    Node: str = ""
    DryRun: bool = False
    Drain: DrainRequest | None = None
