"""The swarm (Engine API 1.56)."""

from __future__ import annotations

from enum import StrEnum

from msgspec import UNSET, Struct, UnsetType, field

from skep.api.types.nodes import TLSInfo
from skep.api.types.objects import Annotations, ClusterObject, Driver, Uint

DEMOTED_HEADER = (b"skep-demoted", b"1")
"""In a manager's response to a forced leave: the other managers go on without it."""
MANAGER_TIMEOUT_MESSAGE = "the manager does not answer"
"""The value of `Swarm.Error` in GET /info while the node's own manager is unresponsive."""


class LocalNodeState(StrEnum):
    """A node's state in its swarm; a locked manager is waiting for the unlock key."""

    INACTIVE = "inactive"
    PENDING = "pending"
    ACTIVE = "active"
    ERROR = "error"
    LOCKED = "locked"


class OrchestrationConfig(Struct, frozen=True, omit_defaults=True):
    """How many finished tasks to keep per slot: unlimited if negative, or the default if None."""

    TaskHistoryRetentionLimit: int | None = None


class RaftConfig(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Raft's snapshot, log retention and timing settings. `raft_timing.py` defines the ticks."""

    SnapshotInterval: Uint = 0
    KeepOldSnapshots: Uint | None = None
    LogEntriesForSlowFollowers: Uint = 0
    ElectionTick: int = field(default_factory=int)
    HeartbeatTick: int = field(default_factory=int)


class DispatcherConfig(Struct, frozen=True, omit_defaults=True):
    """The agents' heartbeat period in nanoseconds; 0 selects the default."""

    HeartbeatPeriod: int = 0


class ExternalCA(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An external CA that signs nodes' certificates; CACert is PEM."""

    Protocol: str = field(default_factory=str)
    URL: str = field(default_factory=str)
    Options: dict[str, str] = field(default_factory=dict)
    CACert: str = field(default_factory=str)


class CAConfig(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The swarm's CA settings. NodeCertExpiry is in nanoseconds; keys are never returned."""

    NodeCertExpiry: int = 0
    ExternalCAs: list[ExternalCA] = field(default_factory=list)
    SigningCACert: str = ""
    SigningCAKey: str = ""
    ForceRotate: Uint = 0


class TaskDefaults(Struct, frozen=True, omit_defaults=True):
    """Defaults for tasks."""

    LogDriver: Driver | None = None


class EncryptionConfig(Struct, frozen=True):
    """The autolock setting: whether managers need the unlock key after a restart."""

    AutoLockManagers: bool = False


class SwarmSpec(Annotations, frozen=True, kw_only=True, omit_defaults=True):
    """The user-defined configuration of the swarm."""

    Orchestration: OrchestrationConfig = field(default_factory=OrchestrationConfig)
    Raft: RaftConfig = field(default_factory=RaftConfig)
    Dispatcher: DispatcherConfig = field(default_factory=DispatcherConfig)
    CAConfig: CAConfig = field(default_factory=CAConfig)
    TaskDefaults: TaskDefaults = field(default_factory=TaskDefaults)
    EncryptionConfig: EncryptionConfig = field(default_factory=EncryptionConfig)


def _empty_pools() -> list[str]:
    return []


class ClusterInfo(ClusterObject, frozen=True, kw_only=True, omit_defaults=True):
    """The swarm as shown by `docker info`, without the join tokens."""

    Spec: SwarmSpec = field(default_factory=SwarmSpec)
    TLSInfo: TLSInfo = field(default_factory=TLSInfo)
    RootRotationInProgress: bool = field(default_factory=bool)
    DefaultAddrPool: list[str] = field(default_factory=_empty_pools)
    SubnetSize: Uint = field(default_factory=int)
    DataPathPort: Uint = field(default_factory=int)


class JoinTokens(Struct, frozen=True, kw_only=True):
    """The join tokens for workers and managers."""

    Worker: str = ""
    Manager: str = ""


class Swarm(ClusterInfo, frozen=True, kw_only=True, omit_defaults=True):
    """GET /swarm."""

    JoinTokens: JoinTokens = field(default_factory=JoinTokens)


class SwarmInitRequest(Struct, frozen=True, kw_only=True):
    """The body of POST /swarm/init. An address is a host, a host:port or an interface name."""

    ListenAddr: str = ""
    AdvertiseAddr: str = ""
    DataPathAddr: str = ""
    DataPathPort: Uint = 0
    ForceNewCluster: bool = False
    Spec: SwarmSpec = SwarmSpec()
    AutoLockManagers: bool = False
    Availability: str = ""
    DefaultAddrPool: list[str] = field(default_factory=list)
    SubnetSize: Uint = 0


class SwarmJoinRequest(Struct, frozen=True, kw_only=True):
    """The body of POST /swarm/join."""

    ListenAddr: str = ""
    AdvertiseAddr: str = ""
    DataPathAddr: str = ""
    RemoteAddrs: list[str] = field(default_factory=list)
    JoinToken: str = ""
    Availability: str = ""


class SwarmUnlockRequest(Struct, frozen=True):
    """The body of POST /swarm/unlock."""

    UnlockKey: str = ""


class UnlockKeyResponse(Struct, frozen=True):
    """GET /swarm/unlockkey. UnlockKey is "" if autolock is disabled."""

    UnlockKey: str = ""


class PeerNode(Struct, frozen=True):
    """A manager and its address."""

    NodeID: str = ""
    Addr: str = ""


class SwarmInfo(Struct, frozen=True, kw_only=True):
    """The node's swarm membership, for GET /info; only managers report the node counts."""

    NodeID: str = ""
    NodeAddr: str = ""
    LocalNodeState: str = "inactive"
    ControlAvailable: bool = False
    Error: str = ""
    RemoteManagers: list[PeerNode] | None = None
    Nodes: int | UnsetType = UNSET
    Managers: int | UnsetType = UNSET
    Cluster: ClusterInfo | UnsetType = UNSET
    Warnings: list[str] | UnsetType = UNSET
