"""The environment for operations about this manager itself, which work without a leader."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Protocol

from manager.ports.backups import BackupCodec
from manager.ports.leadership import Leadership
from manager.ports.manager_status import StatusSource
from manager.ports.members import RaftMembers
from manager.ports.metrics import Metrics
from manager.ports.store import Store
from process.clock import Clock


class SnapshottableStore(Store, Protocol):
    """A store that can take a snapshot of its state."""

    def snapshot(self) -> Iterator[bytes]:
        """Return the current state in pieces; they may be read in another thread."""
        ...


@dataclass(frozen=True, slots=True)
class ManagerEnv:
    """One manager, and its view of the others."""

    leadership: Leadership
    members: RaftMembers
    statuses: StatusSource
    store: SnapshottableStore
    backups: BackupCodec
    metrics: Metrics
    clock: Clock
