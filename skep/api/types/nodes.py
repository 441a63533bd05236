"""Nodes (Engine API 1.56)."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from msgspec import Struct, field

from skep.api.types.objects import ClusterObject, empty_labels
from skep.api.types.resources import ResourceObject

ROLE_CHANGE_HEADER = "Skep-Role-Change"
"""The response header that a manager sets to the node's id when an update changes its role."""


class NodeRole(StrEnum):
    """A node's role."""

    WORKER = "worker"
    MANAGER = "manager"


class NodeAvailability(StrEnum):
    """Whether a node accepts new tasks (active), keeps only existing ones, or is drained."""

    ACTIVE = "active"
    PAUSE = "pause"
    DRAIN = "drain"


class NodeState(StrEnum):
    """A node's state, as the managers see it."""

    UNKNOWN = "unknown"
    DOWN = "down"
    READY = "ready"
    DISCONNECTED = "disconnected"


class Reachability(StrEnum):
    """Whether the other managers can reach a manager."""

    UNKNOWN = "unknown"
    UNREACHABLE = "unreachable"
    REACHABLE = "reachable"


class NodeSpec(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The user-defined configuration of a node. Managers validate Role and Availability."""

    Name: str = ""
    Labels: dict[str, str] = field(default_factory=empty_labels)
    Role: str = ""
    Availability: str = ""


class Platform(Struct, frozen=True, omit_defaults=True):
    """A CPU architecture (as in `uname -m` or GOARCH) and an operating system."""

    Architecture: str = ""
    OS: str = ""


class PluginDescription(Struct, frozen=True, omit_defaults=True):
    """A plugin or built-in driver: Type is Network, Volume, Log or Authorization."""

    Type: str = ""
    Name: str = ""


class EngineDescription(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A node's engine: its version, engine labels and plugins."""

    EngineVersion: str = ""
    Labels: dict[str, str] = field(default_factory=dict)
    Plugins: list[PluginDescription] = field(default_factory=list)


class TLSInfo(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A node's trusted root in PEM, and its issuer's raw subject and public key (base64)."""

    TrustRoot: str = ""
    CertIssuerSubject: bytes = b""
    CertIssuerPublicKey: bytes = b""


class NodeCSIInfo(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Information about a node, as reported by a CSI plugin."""

    PluginName: str = ""
    NodeID: str = ""
    MaxVolumesPerNode: int = 0
    AccessibleTopology: Topology | None = None


class Topology(Struct, frozen=True, omit_defaults=True):
    """A CSI topology: maps domains such as region or zone to segments."""

    Segments: dict[str, str] = field(default_factory=dict)


class NodeDescription(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An agent's description of its node."""

    Hostname: str = ""
    Platform: Platform = field(default_factory=Platform)
    Resources: ResourceObject = field(default_factory=ResourceObject)
    Engine: EngineDescription = field(default_factory=EngineDescription)
    TLSInfo: TLSInfo = field(default_factory=TLSInfo)
    CSIInfo: list[NodeCSIInfo] = field(default_factory=list)


class NodeStatus(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A node's status, as the managers see it; State is a NodeState."""

    State: str = ""
    Message: str = ""
    Addr: str = ""


class ManagerStatus(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A manager's status, as the leader sees it; Addr is its host and port."""

    Leader: bool = False
    Reachability: str = ""
    Addr: str = ""


class DrainState(StrEnum):
    """The progress of a node's drain. `forced` means that tasks were stopped at the deadline."""

    MOVING = "moving"
    STOPPING = "stopping"
    COMPLETE = "complete"
    FORCED = "forced"
    CANCELLED = "cancelled"

    @property
    def is_active(self) -> bool:
        """Whether the drain is still in progress."""
        return self in (DrainState.MOVING, DrainState.STOPPING)


class DrainRequest(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A request to drain a node. Deadline is in nanoseconds from now; by default five minutes."""

    Deadline: int | None = None


class DrainTask(Struct, frozen=True, kw_only=True):
    """A task or an image that a drain is waiting for, and the reason for the delay."""

    ID: str
    Name: str
    Reason: str


class DrainStatus(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A node's last drain. State is a DrainState, or "" if the node is not drained.

    Tasks: the tasks that are still on the node.
    PendingTasks: replacement tasks that cannot be scheduled, although the originals have stopped.
    ForcedTasks: the names of up to 100 tasks that were stopped at the deadline.
    WaitingServices: services that are down until the node returns, since it holds their volumes.
    Images: the node's images that are in no registry, and are being copied or cannot be.
    """

    State: str = ""
    Message: str = ""
    StartedAt: str = ""
    Deadline: str = ""
    EndedAt: str = ""
    Tasks: list[DrainTask] = field(default_factory=list)
    PendingTasks: list[DrainTask] = field(default_factory=list)
    ForcedTasks: list[str] = field(default_factory=list)
    WaitingServices: list[str] = field(default_factory=list)
    Images: list[DrainTask] = field(default_factory=list)


class Node(ClusterObject, frozen=True, kw_only=True, omit_defaults=True):
    """A swarm node: its spec, its agent's description, and its status."""

    Spec: NodeSpec = field(default_factory=NodeSpec)
    Description: NodeDescription = field(default_factory=NodeDescription)
    Status: NodeStatus = field(default_factory=NodeStatus)
    ManagerStatus: ManagerStatus | None = None
    Drain: DrainStatus | None = None


# The node of a standalone manager has no container engine, cannot run tasks, and stays drained.
# It reports this marker in its plugin list, because managers of all releases store that field.
NO_ENGINE: Final = PluginDescription("Engine", "none")


def has_engine(node: NodeDescription) -> bool:
    """Return whether a node can run tasks."""
    return NO_ENGINE not in node.Engine.Plugins
