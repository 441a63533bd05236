"""The dependencies of operations on this manager itself, such as status, backup and metrics."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from manager.raft.leadership import Leadership
from manager.raft.member_status import StatusSource
from manager.raft.members import RaftMembers
from manager.reporting.metrics import Gauge, Metrics
from manager.state.backup_codec import BackupCodec
from manager.state.replicated_store import ReplicatedStore
from skep.process.clock import Clock


@dataclass(frozen=True, slots=True)
class ManagerEnv:
    """The local manager's components, and access to the status of the other managers."""

    leadership: Leadership
    members: RaftMembers
    statuses: StatusSource
    store: ReplicatedStore
    backups: BackupCodec
    metrics: Metrics
    clock: Clock
    read_disk_gauges: Callable[[], list[Gauge]] = list
