"""Cluster volumes, which CSI storage plugins provide (Engine API 1.56)."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from msgspec import Struct, field

from skep.api.types.nodes import Topology
from skep.api.types.objects import ClusterObject

NODE_CAPABILITY: Final = "csinode"
MAX_ERROR_LENGTH: Final = 500


class TypeBlock(Struct, frozen=True):
    """Access to the volume as a block device."""


class TypeMount(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Access to the volume as a mounted file system."""

    FsType: str = ""
    MountFlags: list[str] = field(default_factory=list)


class VolumeAccessMode(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How tasks may use a volume. Scope: single, multi. Sharing: none, readonly, onewriter, all."""

    Scope: str = ""
    Sharing: str = ""
    MountVolume: TypeMount | None = None
    BlockVolume: TypeBlock | None = None


class VolumeSecret(Struct, frozen=True, kw_only=True):
    """A swarm secret (by name or id) that is passed to the CSI plugin under Key."""

    Key: str = ""
    Secret: str = ""


class TopologyRequirement(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The topologies from which a volume must be accessible, and the preferred ones."""

    Requisite: list[Topology] = field(default_factory=list)
    Preferred: list[Topology] = field(default_factory=list)


class CapacityRange(Struct, frozen=True, kw_only=True):
    """Minimum and maximum size in bytes; 0 for no limit."""

    RequiredBytes: int = 0
    LimitBytes: int = 0


class ClusterVolumeSpec(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The user-defined configuration of a cluster volume."""

    Group: str = ""
    AccessMode: VolumeAccessMode | None = None
    AccessibilityRequirements: TopologyRequirement | None = None
    CapacityRange: CapacityRange | None = None
    Secrets: list[VolumeSecret] = field(default_factory=list)
    Availability: str = ""


class VolumeInfo(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Information about a volume, as reported by the CSI plugin."""

    CapacityBytes: int = 0
    VolumeContext: dict[str, str] = field(default_factory=dict)
    VolumeID: str = ""
    AccessibleTopology: list[Topology] = field(default_factory=list)


class PublishStatus(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A volume's state on a node: pending-publish, published, pending-node-unpublish, ..."""

    NodeID: str = ""
    State: str = ""
    PublishContext: dict[str, str] = field(default_factory=dict)


class ClusterVolume(ClusterObject, frozen=True, kw_only=True, omit_defaults=True):
    """The cluster-specific part of a `Volume`."""

    Spec: ClusterVolumeSpec = field(default_factory=ClusterVolumeSpec)
    PublishStatus: list[PublishStatus] = field(default_factory=list)
    Info: VolumeInfo | None = None


class ClusterVolumeCreateRequest(Struct, frozen=True, kw_only=True):
    """The body of POST /volumes/create, as managers read it."""

    Name: str = ""
    Driver: str = ""
    DriverOpts: dict[str, str] = field(default_factory=dict)
    Labels: dict[str, str] = field(default_factory=dict)
    ClusterVolumeSpec: ClusterVolumeSpec = field(default_factory=ClusterVolumeSpec)


class ClusterVolumeUpdateRequest(Struct, frozen=True, kw_only=True):
    """The body of PUT /volumes/{name}."""

    Spec: ClusterVolumeSpec = field(default_factory=ClusterVolumeSpec)


class PublishState(StrEnum):
    """The states of a volume on a node, in lifecycle order."""

    PENDING_PUBLISH = "pending-publish"
    PUBLISHED = "published"
    PENDING_NODE_UNPUBLISH = "pending-node-unpublish"
    PENDING_CONTROLLER_UNPUBLISH = "pending-controller-unpublish"


class AssignedVolume(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A volume that the managers assign to a node, with its publish state on that node.

    The tasks in TaskIDs may use the volume. The tasks in EndedTaskIDs have ended, but still count
    as users of the volume until the node reports them as released in a `VolumeReport`.
    """

    ID: str
    VolumeID: str
    Name: str
    Driver: str
    AccessMode: VolumeAccessMode
    Info: VolumeInfo
    State: PublishState
    PublishContext: dict[str, str] = field(default_factory=dict)
    Secrets: dict[str, str] = field(default_factory=dict)
    TaskIDs: list[str] = field(default_factory=list)
    EndedTaskIDs: list[str] = field(default_factory=list)
    ControllerErr: str = ""
    NodeErr: str = ""

    def __repr__(self) -> str:
        return f"AssignedVolume(ID={self.ID!r}, Name={self.Name!r})"  # omits the secrets


class VolumeReport(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A node's report on a published volume.

    ReleasedTaskIDs lists the tasks that are not running on the node and will not start there.
    """

    ID: str
    VolumeID: str
    ReleasedTaskIDs: list[str] = field(default_factory=list)
    IsUnmounted: bool = False
    Err: str = ""


def qualify_driver(name: str) -> str:
    """Return the name of a volume's plugin with its tag, as nodes report it."""
    name = name.removeprefix("docker.io/")
    return name if ":" in name.rpartition("/")[2] else f"{name}:latest"
