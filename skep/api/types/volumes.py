"""Volumes (Engine API 1.56)."""

from __future__ import annotations

from typing import Any

from msgspec import UNSET, Struct, UnsetType, field

from skep.api.types.cluster_volumes import ClusterVolume


class VolumeUsage(Struct, frozen=True):
    """A volume's reference count and size in bytes; -1 if not computed."""

    RefCount: int = -1
    Size: int = -1


class Volume(Struct, frozen=True, kw_only=True):
    """A volume in a list or inspect response. `CreatedAt` is an RFC 3339 timestamp."""

    CreatedAt: str | UnsetType = UNSET
    Driver: str = "local"
    Labels: dict[str, str] | None = None
    Mountpoint: str = ""
    Name: str
    Options: dict[str, str] | None = None
    Scope: str = "local"
    Status: dict[str, Any] | UnsetType = UNSET
    UsageData: VolumeUsage | UnsetType = UNSET
    ClusterVolume: ClusterVolume | UnsetType = UNSET


class VolumeCreateRequest(Struct, frozen=True, kw_only=True):
    """The body of POST /volumes/create. An empty name creates an anonymous volume."""

    Name: str = ""
    Driver: str = ""
    DriverOpts: dict[str, str] | None = None
    Labels: dict[str, str] | None = None
    ClusterVolumeSpec: dict[str, Any] | None = None


class VolumeListResponse(Struct, frozen=True):
    """The response to GET /volumes."""

    Volumes: list[Volume] = field(default_factory=list)
    Warnings: list[str] | None = None


class VolumesPruneResponse(Struct, frozen=True):
    """The response to POST /volumes/prune; SpaceReclaimed is in bytes."""

    VolumesDeleted: list[str] = field(default_factory=list)
    SpaceReclaimed: int = 0
