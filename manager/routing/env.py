"""The dependencies of the operations on cluster objects."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

from manager.access.confirmations import NodeConfirmations
from manager.access.oidc.interface import IdTokenVerifier
from manager.autoscale.core.autoscaler import Evaluation
from manager.ca.issuer import ExternalIssuer, Issuer
from manager.health.core.reports import HealthReports
from manager.logs.interface import ClusterLogs
from manager.raft.leadership import Leadership
from manager.raft.member_status import StatusSource
from manager.raft.members import RaftMembers
from manager.reporting.metrics import Gauge, Metrics
from manager.reporting.stats_store import StatsStore
from manager.rollouts.analysis.core.monitor import RolloutMonitor
from manager.secrets.vault.interface import FieldSource
from manager.state.backup_codec import BackupCodec
from manager.state.interface import Store
from manager.state.replicated_store import ReplicatedStore
from manager.trust.interface import ImageVerifier
from manager.unlock.interface import Autolock
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import Unrestricted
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


@dataclass(frozen=True, slots=True)
class ClusterEnv:
    """The replicated store, Raft members, CAs and logs. `node_id` is this manager's own node.

    The getters from `rollout_monitor` on return None except on the leader.
    A restricted user's request has its own `store` and `rights`: see access/store.py.
    """

    node_id: str
    store: Store
    rights: Rights | Unrestricted
    members: RaftMembers
    issuer: Issuer
    external_issuer: ExternalIssuer
    logs: ClusterLogs
    autolock: Autolock
    id_tokens: IdTokenVerifier
    open_image_verifier: Callable[[], Awaitable[ImageVerifier]]
    rollout_monitor: Callable[[], RolloutMonitor | None] = lambda: None
    access_feed: Callable[[], NodeConfirmations | None] = lambda: None
    health: Callable[[], HealthReports | None] = lambda: None
    stats: Callable[[], StatsStore | None] = lambda: None
    vault: Callable[[], FieldSource | None] = lambda: None
    renew_one_off: Callable[[], Callable[[str], None] | None] = lambda: None
    scaling_evaluations: Callable[[], Mapping[str, Evaluation] | None] = lambda: None
