"""The environment for operations about this manager itself, which work without a leader."""

from __future__ import annotations

from dataclasses import dataclass

from manager.ports.backups import BackupCodec
from manager.ports.leadership import Leadership
from manager.ports.manager_status import StatusSource
from manager.ports.members import RaftMembers
from manager.ports.metrics import Metrics
from manager.store.replicated_store import ReplicatedStore
from process.clock import Clock


@dataclass(frozen=True, slots=True)
class ManagerEnv:
    """One manager, and its view of the others."""

    leadership: Leadership
    members: RaftMembers
    statuses: StatusSource
    store: ReplicatedStore
    backups: BackupCodec
    metrics: Metrics
    clock: Clock
