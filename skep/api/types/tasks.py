"""Tasks (Engine API 1.56)."""

from __future__ import annotations

from enum import Enum, StrEnum

from msgspec import Struct, field

from skep.api.types.cluster_networks import NetworkAttachment, NetworkAttachmentConfig, PortConfig
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.data.database_settings import SettingsReport
from skep.api.types.data.replication import ReplicationStatus
from skep.api.types.deploys.readiness import ReadinessReport
from skep.api.types.distribution.image_settings import ImageSettings
from skep.api.types.nodes import Platform
from skep.api.types.objects import (
    ClusterObject,
    Driver,
    ObjectVersion,
    Uint,
    always_null,
    empty_labels,
)
from skep.api.types.resources import GenericResource, ResourceRequirements
from skep.process.times import ZERO_TIME


class TaskState(Enum):
    """The states of a task, in order: observed states only move forward.

    The API also lists `allocated`, a legacy name for `pending`; no task is ever in that state.
    """

    NEW = "new"
    PENDING = "pending"
    ASSIGNED = "assigned"
    ACCEPTED = "accepted"
    PREPARING = "preparing"
    READY = "ready"
    STARTING = "starting"
    RUNNING = "running"
    COMPLETE = "complete"
    SHUTDOWN = "shutdown"
    FAILED = "failed"
    REJECTED = "rejected"
    REMOVE = "remove"
    ORPHANED = "orphaned"

    rank: int

    def __init__(self, _name: str) -> None:
        self.rank = len(type(self).__members__)

    __hash__ = object.__hash__  # `Enum.__hash__` is pure Python and several times slower

    def __lt__(self, other: TaskState) -> bool:
        return self.rank < other.rank

    def __le__(self, other: TaskState) -> bool:
        return self.rank <= other.rank

    def __gt__(self, other: TaskState) -> bool:
        return self.rank > other.rank

    def __ge__(self, other: TaskState) -> bool:
        return self.rank >= other.rank


class RestartCondition(StrEnum):
    """The condition under which a terminated task is restarted."""

    NONE = "none"
    ON_FAILURE = "on-failure"
    ANY = "any"


class RuntimeType(StrEnum):
    """The kind of a task: a container, a plugin, or a container's attachment to a network."""

    CONTAINER = "container"
    PLUGIN = "plugin"
    ATTACHMENT = "attachment"


class RestartPolicy(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """When and how often a terminated task is restarted. MaxAttempts: 0 for no limit."""

    Condition: str = ""
    Delay: int | None = None
    MaxAttempts: Uint | None = None
    Window: int | None = None


class SpreadOver(Struct, frozen=True):
    """Spreads tasks evenly over the values of a label: node.labels.x or engine.labels.x."""

    SpreadDescriptor: str = ""


class PlacementPreference(Struct, frozen=True):
    """A preference that the scheduler applies before its other criteria."""

    Spread: SpreadOver | None = None


class Placement(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Where tasks may run; MaxReplicas is per node, 0 for no limit."""

    Constraints: list[str] = field(default_factory=list)
    Preferences: list[PlacementPreference] = field(default_factory=list)
    MaxReplicas: Uint = 0
    Platforms: list[Platform] = field(default_factory=list)


class PluginPrivilegeSpec(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A privilege of a plugin. The field names are lower case, as in Docker's JSON."""

    name: str = ""
    description: str = ""
    value: list[str] = field(default_factory=list)


class PluginSpec(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The spec of a plugin service. The field names are lower case, as in Docker's JSON."""

    name: str = ""
    remote: str = ""
    privileges: list[PluginPrivilegeSpec] = field(default_factory=list)
    disabled: bool = False
    env: list[str] = field(default_factory=list)


class NetworkAttachmentSpec(Struct, frozen=True, omit_defaults=True):
    """A standalone container's attachment to a swarm network, with any requested addresses."""

    ContainerID: str = ""
    Addresses: list[str] = field(default_factory=list)


class TaskSpec(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The spec of a service's tasks. Runtime selects which of the first three fields applies."""

    ContainerSpec: ContainerSpec | None = None
    PluginSpec: PluginSpec | None = None
    NetworkAttachmentSpec: NetworkAttachmentSpec | None = None
    Resources: ResourceRequirements | None = None
    RestartPolicy: RestartPolicy | None = None
    Placement: Placement | None = None
    Networks: list[NetworkAttachmentConfig] = field(default_factory=list)
    LogDriver: Driver | None = None
    ForceUpdate: Uint = field(default_factory=int)
    Runtime: str = ""


class ContainerStatus(Struct, frozen=True, kw_only=True, gc=False):
    """A task's container, as reported by the agent."""

    ContainerID: str = ""
    PID: int = 0
    ExitCode: int = 0


class PortStatus(Struct, frozen=True, omit_defaults=True, gc=False):
    """Ports of a task on its host."""

    Ports: list[PortConfig] = field(default_factory=list)


OUT_OF_MEMORY = "out of memory"
"""Part of the error of a task in which the kernel killed a process for lack of memory."""

PASSWORD_PENDING = "the database lacks this task's password: it is starting, or a standby"  # noqa: S105 - no password
PASSWORD_REFUSED = (
    "the database lacks this task's password: it has refused the change or the login; see "  # noqa: S105 - no password
    "its log, or return to the former password"
)
"""The errors of a running task of a declared database."""

UNHEALTHY = "unhealthy container"
"""The error of a running task whose health check fails, and which will be stopped."""

NOT_READY_PREFIX = "task: not ready"
"""Prefix of the error of a task that did not answer as the old tasks do."""

PULL_STALLED_PREFIX = "waits for its image: the registry"
"""Prefix of the error of a task whose image pull has stalled."""

LEASE_EXPIRING = "a leased secret expires soon"
"""The message of a running task that must be replaced to get new credentials."""

CREDENTIALS_EXPIRED = "the credentials have expired"
"""Substring of the error of a running task whose leased secret no longer works."""

PORT_TIMEOUT_LABEL = "internal.skep.port-timeout"
"""A label on canary and relocated tasks: how long the node waits for the task's ports to open."""

READY_PORT_LABEL = "internal.skep.ready-port"
"""A task label: the port to which a proxy sends requests as soon as the task is running."""

NODE_RESTARTED = "the container ended while its node's daemon was down"
"""Suffix of the error of a task that died with its node. Rollouts do not count it as a failure."""

STOPPED_WITH_NODE = "finished: stopped with its node"
"""The message of a server's task that has exited with 0 because its node shut down."""


class ReloadStatus(Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """The last in-place reload of a running task's secrets or configs; a Skep extension.

    An empty Err means that the task was notified. IsHealthy is set once the task has remained
    healthy after the reload.
    """

    Number: int = 0
    IsHealthy: bool = False
    Err: str = ""


class TaskStatus(Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """A task's last reported status. Message describes the last step; Err is set if it failed."""

    Timestamp: str = field(default_factory=lambda: ZERO_TIME)
    State: TaskState = field(default_factory=lambda: TaskState.NEW)
    Message: str = ""
    Err: str = ""
    ContainerStatus: ContainerStatus | None = None
    PortStatus: PortStatus = field(default_factory=PortStatus)
    Reload: ReloadStatus | None = None
    UnnamedVolumes: list[str] | None = None
    """The names of the container's anonymous volumes, if they carry over to the next task."""
    Readiness: ReadinessReport | None = None
    """The node's report on the task's ports. Only managers see it: the API omits it."""
    Replication: ReplicationStatus | None = None
    """The role of a running member of a replication group; a Skep extension."""
    Image: ImageSettings | None = None
    """The settings of a declared database's image. Only managers see them: the API omits them."""
    Settings: SettingsReport | None = None
    """The report on a declared database's settings. Only managers see it: the API omits it."""


class VolumeAttachment(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A cluster volume for one of the task's mounts."""

    ID: str = ""
    Source: str = ""
    Target: str = ""


class Task(ClusterObject, frozen=True, kw_only=True, omit_defaults=True):
    """One attempt to run an instance of a service, in a given slot or on a given node."""

    Name: str = ""
    Labels: dict[str, str] = field(default_factory=empty_labels)
    Spec: TaskSpec = field(default_factory=TaskSpec)
    ServiceID: str = ""
    Slot: int = 0
    NodeID: str = ""
    Status: TaskStatus = field(default_factory=TaskStatus)
    DesiredState: TaskState = field(default_factory=lambda: TaskState.NEW)
    NetworksAttachments: list[NetworkAttachment] = field(default_factory=list)
    GenericResources: list[GenericResource] = field(default_factory=list)
    JobIteration: ObjectVersion | None = None
    Volumes: list[VolumeAttachment] | None = field(default_factory=always_null)
