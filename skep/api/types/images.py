"""Images (Engine API 1.56)."""

from __future__ import annotations

from typing import Any

from msgspec import UNSET, Struct, UnsetType, field

from skep.api.types.containers import ContainerConfig, DriverData, HealthConfig


class ManifestSize(Struct, frozen=True):
    """Sizes in bytes: Content counts the blobs, and Total adds their unpacked layers."""

    Total: int
    Content: int


class UnpackedSize(Struct, frozen=True):
    """Bytes of the unpacked layers."""

    Unpacked: int


class ImageManifestData(Struct, frozen=True):
    """An image manifest: its platform, the ids of its containers, and its size."""

    Platform: Any
    Containers: list[str]
    Size: UnpackedSize


class AttestationManifestData(Struct, frozen=True):
    """An attestation manifest: `For` is the digest of the image manifest that it describes."""

    For: str


class ImageManifestSummary(Struct, frozen=True, kw_only=True):
    """A manifest of an image, returned by list and inspect with `manifests=true`.

    `Descriptor` and `Platform` follow the OCI image specification. `Kind` is image, attestation or
    unknown, and determines which data field is set.
    """

    ID: str
    Descriptor: Any
    Available: bool
    Size: ManifestSize
    Kind: str = "image"
    ImageData: ImageManifestData | UnsetType = UNSET
    AttestationData: AttestationManifestData | UnsetType = UNSET


class AttestationStatement(Struct, frozen=True, kw_only=True):
    """An in-toto statement returned by GET /images/{name}/attestations, with its OCI descriptor."""

    Descriptor: Any
    PredicateType: str
    Statement: Any = UNSET


class ImageSummary(Struct, frozen=True, kw_only=True):
    """One row of GET /images/json; sizes in bytes, `Created` in seconds since the epoch.

    `SharedSize` and `Containers` are -1 when not counted. `VirtualSize` is for API 1.43 and older.
    """

    Containers: int = -1
    Created: int
    Id: str
    Labels: dict[str, str] | None
    ParentId: str = ""
    RepoDigests: list[str] | None
    RepoTags: list[str] | None
    SharedSize: int = -1
    Size: int
    VirtualSize: int | UnsetType = UNSET
    Descriptor: Any = UNSET
    Manifests: list[ImageManifestSummary] | UnsetType = UNSET


class ImageConfig(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An image's container settings in API 1.52 and newer, which omit empty values."""

    User: str = ""
    ExposedPorts: dict[str, Any] | None = None
    Env: list[str] | None = None
    Entrypoint: list[str] | None = None
    Cmd: list[str] | None = None
    Volumes: dict[str, Any] | None = None
    WorkingDir: str = ""
    Labels: dict[str, str] | None = None
    StopSignal: str = ""
    ArgsEscaped: bool = False
    Healthcheck: HealthConfig | None = None
    OnBuild: list[str] | None = None
    Shell: list[str] | None = None


class FullImageConfig(Struct, frozen=True, kw_only=True):
    """An image's settings in API 1.50 and 1.51. Fields that clients expect are sent when empty."""

    User: str = ""
    ExposedPorts: dict[str, Any] | UnsetType = UNSET
    Env: list[str] | None = None
    Entrypoint: list[str] | None = None
    Cmd: list[str] | None = None
    Volumes: dict[str, Any] | None = None
    WorkingDir: str = ""
    Labels: dict[str, str] | None = None
    StopSignal: str | UnsetType = UNSET
    ArgsEscaped: bool | UnsetType = UNSET
    Healthcheck: HealthConfig | UnsetType = UNSET
    OnBuild: list[str] | None = None
    Shell: list[str] | UnsetType = UNSET


class RootFS(Struct, frozen=True):
    """The diff ids of an image's layers, base layer first."""

    Type: str
    Layers: list[str] | UnsetType = UNSET


class ImageMetadata(Struct, frozen=True):
    """Local metadata of an image; times in RFC 3339."""

    LastTagTime: str | UnsetType = UNSET


class ImageInspect(Struct, frozen=True, kw_only=True):
    """GET /images/{name}/json. The fields `Parent` through `ContainerConfig` are legacy."""

    Id: str
    RepoTags: list[str]
    RepoDigests: list[str]
    Comment: str | UnsetType = UNSET
    Created: str | UnsetType = UNSET
    Author: str | UnsetType = UNSET
    Config: ImageConfig | FullImageConfig | ContainerConfig
    Architecture: str
    Variant: str | UnsetType = UNSET
    Os: str
    OsVersion: str | UnsetType = UNSET
    Size: int
    GraphDriver: DriverData
    RootFS: RootFS
    Metadata: ImageMetadata
    Parent: str | UnsetType = UNSET
    DockerVersion: str | UnsetType = UNSET
    VirtualSize: int | UnsetType = UNSET
    Container: str | UnsetType = UNSET
    ContainerConfig: ContainerConfig | UnsetType = UNSET
    Descriptor: Any = UNSET
    Manifests: list[ImageManifestSummary] | UnsetType = UNSET


class ImageHistoryItem(Struct, frozen=True, kw_only=True):
    """One step of GET /images/{name}/history; `Created` in seconds, `Size` in bytes."""

    Comment: str
    Created: int
    CreatedBy: str
    Id: str
    Size: int
    Tags: list[str] | None


class ImageDeleteItem(Struct, frozen=True, omit_defaults=True):
    """One entry of an image removal's response. Exactly one field is set."""

    Untagged: str = ""
    Deleted: str = ""


class ImagesPruneReport(Struct, frozen=True):
    """The response to POST /images/prune; sizes in bytes."""

    ImagesDeleted: list[ImageDeleteItem] | None = None
    SpaceReclaimed: int = 0


class LoadManifestItem(Struct, frozen=True):
    """One image in the manifest.json of a `docker save` archive; paths are archive members."""

    Config: str
    RepoTags: list[str] | None = None
    Layers: list[str] = field(default_factory=list)
