"""The named volumes of a node, as it reports them to the managers. Not in Docker's API."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import StrEnum
from hashlib import sha256
from typing import Final

from msgspec import Struct, msgpack

MAX_TEXT_LENGTH: Final = 255
"""The maximum length of each field of a reported volume."""
CLONED_COPY_KIND: Final = "cloned"
"""A clone that becomes a new node keeps each volume that has a home as `VOLUME.cloned-ID`."""

_NETWORK_FILE_SYSTEMS: Final = frozenset(
    {"nfs", "nfs4", "cifs", "smb3", "smbfs", "ceph", "glusterfs", "lustre", "9p", "virtiofs"}
)


class VolumeStorage(StrEnum):
    """Where a volume keeps its data."""

    LOCAL = "local"
    """On the node's own disk."""
    SHARED = "shared"
    """On storage that other nodes can also access."""
    MEMORY = "memory"
    """In memory: the data is lost when the last container stops."""
    PLUGIN = "plugin"
    """In a plugin. The location is unknown, since remote plugins often declare `local` scope."""


class ReportedVolume(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A named volume of a node. `Storage` is a `VolumeStorage`; `Owner` is its stack, if any.

    CopyOf:  for a copy that a move or a restore has kept, the volume's name. `CreatedAt` is then
             the time at which it was set aside.
    Writer:  a long-lived container outside the swarm that can write to the volume. Only reports to
             the managers have it.
    PreviewID:  the preview that has created the volume.
    """

    Name: str
    Driver: str = "local"
    Storage: str = VolumeStorage.LOCAL.value
    CreatedAt: str = ""
    Owner: str = ""
    CopyOf: str = ""
    Writer: str = ""
    PreviewID: str = ""


class InventoryReport(Struct, frozen=True, kw_only=True):
    """A node's named volumes. If `Volumes` is None, the node only requests an `InventoryReply`.

    IsComplete: false if the node has more volumes than a report may contain.
    """

    Volumes: list[ReportedVolume] | None = None
    IsComplete: bool = True


class InventoryReply(Struct, frozen=True, kw_only=True):
    """The digest of the report that the managers have stored, and the limits for the next one.

    MaxVolumes: 0 until all managers are able to store reports.
    """

    Digest: str = ""
    MaxVolumes: int = 0
    PeriodSeconds: float = 0.0


def build_report(volumes: Sequence[ReportedVolume], limit: int) -> InventoryReport:
    """Return a report of the first `limit` volumes, sorted by name so that its digest is stable."""
    reported = sorted(volumes[:limit], key=lambda volume: volume.Name)
    return InventoryReport(Volumes=reported, IsComplete=len(volumes) <= limit)


def compute_digest(report: InventoryReport) -> str:
    """Return a report's digest, which a node uses to check that the managers' copy is current."""
    return sha256(msgpack.encode(report)).hexdigest()[:16]


def classify_storage(driver: str, options: Mapping[str, str], scope: str = "") -> VolumeStorage:
    """Return where a volume with this driver and these options keeps its data."""
    if driver not in ("", "local"):
        return VolumeStorage.SHARED if scope == "global" else VolumeStorage.PLUGIN
    file_system = options.get("type", "")
    if file_system in _NETWORK_FILE_SYSTEMS or file_system.startswith("fuse."):
        return VolumeStorage.SHARED
    return VolumeStorage.MEMORY if file_system in ("tmpfs", "ramfs") else VolumeStorage.LOCAL
