"""Cluster volumes, created by storage plugins."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct, field

from manager.state.objects.meta import StoredObject
from skep.api.types.cluster_volumes import (
    ClusterVolumeSpec,
    PublishState,
    PublishStatus,
    VolumeAccessMode,
    VolumeInfo,
)
from skep.api.types.objects import Annotations, Driver


class CsiMethod(StrEnum):
    """The methods of the CSI controller service that change a volume."""

    CREATE = "CreateVolume"
    PUBLISH = "ControllerPublishVolume"
    UNPUBLISH = "ControllerUnpublishVolume"
    DELETE = "DeleteVolume"


class CsiCall(Struct, frozen=True):
    """A call to a plugin's controller, and the node that it concerns, if any."""

    method: CsiMethod
    node_id: str = ""


class OpenCsiCall(Struct, frozen=True):
    """An in-flight call. `is_repeat` marks a retry, whose earlier attempt may still take effect."""

    id: str
    call: CsiCall
    is_repeat: bool = False


class Publication(Struct, frozen=True, kw_only=True):
    """A volume's attachment to a node, from the start of publishing to the end of unpublishing.

    plugin_node_id:  the plugin's id for the node, kept for detaching after the node is removed.
    tasks:           the ids of the tasks that may have the volume open, and whether each may write.
    """

    id: str
    node_id: str
    plugin_node_id: str
    state: PublishState = PublishState.PENDING_PUBLISH
    context: dict[str, str] = field(default_factory=dict)
    tasks: dict[str, bool] = field(default_factory=dict)
    controller_error: str = ""
    node_error: str = ""

    @property
    def error(self) -> str:
        """The error that blocks the publication; "" if no call has failed."""
        return self.node_error or self.controller_error


class Volume(StoredObject, frozen=True, kw_only=True):
    """A cluster volume: its name, labels and driver, and the state that its CSI plugin reported.

    publish_status:  always empty; kept for compatibility with earlier releases.
    publications:    the volume's attachments to nodes, keyed by node id.
    error:           the reason why the plugin could not create or delete the volume.
    """

    annotations: Annotations = field(default_factory=Annotations)
    driver: Driver = field(default_factory=Driver)
    spec: ClusterVolumeSpec = field(default_factory=ClusterVolumeSpec)
    info: VolumeInfo | None = None
    publish_status: list[PublishStatus] = field(default_factory=list)
    is_removed: bool = False
    publications: dict[str, Publication] = field(default_factory=dict)
    open_call: OpenCsiCall | None = None
    error: str = ""

    @property
    def name(self) -> str:
        """The volume's name."""
        return self.annotations.Name

    @property
    def mode(self) -> VolumeAccessMode:
        """The volume's access mode."""
        return self.spec.AccessMode or VolumeAccessMode()
