"""Convert a cluster volume's access mode to CSI's volume capability."""

from __future__ import annotations

from typing import Final

from protos.csi import csi_pb2 as csi
from skep.api.types.cluster_volumes import VolumeAccessMode

_MODES: Final = {
    ("single", "readonly"): csi.SINGLE_NODE_READER_ONLY,
    ("multi", "readonly"): csi.MULTI_NODE_READER_ONLY,
    ("multi", "onewriter"): csi.MULTI_NODE_SINGLE_WRITER,
    ("multi", "all"): csi.MULTI_NODE_MULTI_WRITER,
}


def to_capability(mode: VolumeAccessMode) -> csi.VolumeCapability:
    """Return the CSI capability. It restricts access per node; the scheduler does so per task."""
    capability = csi.VolumeCapability()
    capability.access_mode.mode = _MODES.get((mode.Scope, mode.Sharing), csi.SINGLE_NODE_WRITER)
    if mode.MountVolume is None:
        capability.block.SetInParent()
    else:
        capability.mount.SetInParent()
        capability.mount.fs_type = mode.MountVolume.FsType
        capability.mount.mount_flags.extend(mode.MountVolume.MountFlags)
    return capability
