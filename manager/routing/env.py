"""The environments of the manager's routes: the components that their operations depend on."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from manager.raft.leadership import Leadership
from manager.raft.member_status import StatusSource
from manager.raft.members import RaftMembers
from manager.reporting.metrics import Gauge, Metrics
from manager.state.backup_codec import BackupCodec
from manager.state.interface import Store
from manager.state.replicated_store import ReplicatedStore
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import Unrestricted
from skep.process.clock import Clock
from skep.process.supervisor import LoopFailure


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
    list_loop_failures: Callable[[], list[LoopFailure]] = list


@dataclass(frozen=True, kw_only=True)
class ClusterEnv:
    """The replicated store and the Raft members. `node_id` is this manager's own node.

    A feature that needs other components declares a subclass. Getters for leader-only components
    return None on followers.
    A restricted user's request has its own `store` and `rights`: see access/store.py.
    """

    node_id: str
    store: Store
    rights: Rights | Unrestricted
    members: RaftMembers
    secret_clients: Callable[[], Mapping[str, Any] | None] = lambda: None
