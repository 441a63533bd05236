"""Containers (Engine API 1.56).

`None` stands for Go's nil: an absent list or map. A field that some API versions omit when empty is
`UNSET` by default, and is then not encoded.
"""

from __future__ import annotations

from typing import Annotated, Any

from msgspec import UNSET, Meta, Struct, UnsetType, field

from skep.api.types.networks import EndpointSettings, NetworkingConfig, PortBinding

# A list that requests may also send as a single string.
StrSlice = Annotated[list[str], Meta(extra={"takes_string": True})]


class HealthConfig(Struct, frozen=True):
    """A container's health check. Durations are in nanoseconds; 0 inherits the image's value."""

    Test: list[str] | UnsetType = UNSET
    Interval: int | UnsetType = UNSET
    Timeout: int | UnsetType = UNSET
    StartPeriod: int | UnsetType = UNSET
    StartInterval: int | UnsetType = UNSET
    Retries: int | UnsetType = UNSET


class ContainerConfig(Struct, frozen=True, kw_only=True):
    """Host-independent container settings. An image provides their defaults."""

    Hostname: str = ""
    Domainname: str = ""
    User: str = ""
    AttachStdin: bool = False
    AttachStdout: bool = False
    AttachStderr: bool = False
    ExposedPorts: dict[str, Any] | UnsetType | None = UNSET
    Tty: bool = False
    OpenStdin: bool = False
    StdinOnce: bool = False
    Env: list[str] | None = None
    Cmd: StrSlice | None = None
    Healthcheck: HealthConfig | UnsetType | None = UNSET
    ArgsEscaped: bool | UnsetType = UNSET
    Image: str = ""
    Volumes: dict[str, Any] | None = None
    WorkingDir: str = ""
    Entrypoint: StrSlice | None = None
    NetworkDisabled: bool | UnsetType = UNSET
    MacAddress: str | UnsetType = UNSET
    OnBuild: list[str] | UnsetType | None = UNSET
    Labels: dict[str, str] | None = None
    StopSignal: str | UnsetType = UNSET
    StopTimeout: int | UnsetType | None = UNSET
    Shell: StrSlice | UnsetType | None = UNSET


class RestartPolicy(Struct, frozen=True):
    """A container's restart policy. Name is "", no, always, unless-stopped or on-failure."""

    Name: str = ""
    MaximumRetryCount: int = 0


class LogConfig(Struct, frozen=True):
    """The log driver and its options; an empty Type means the daemon's default."""

    Type: str = ""
    Config: dict[str, str] | None = None


class DeviceMapping(Struct, frozen=True):
    """A host device that is mapped into the container."""

    PathOnHost: str = ""
    PathInContainer: str = ""
    CgroupPermissions: str = ""


class DeviceRequest(Struct, frozen=True):
    """A request for devices by driver, count or capability."""

    Driver: str = ""
    Count: int = 0
    DeviceIDs: list[str] | None = None
    Capabilities: list[list[str]] | None = None
    Options: dict[str, str] | None = None


class WeightDevice(Struct, frozen=True):
    """Block I/O weight of one device."""

    Path: str = ""
    Weight: int = 0


class ThrottleDevice(Struct, frozen=True):
    """Block I/O limit of one device: bytes or operations per second."""

    Path: str = ""
    Rate: int = 0


class Ulimit(Struct, frozen=True):
    """A resource limit. Name is the lowercase getrlimit name without the RLIMIT_ prefix."""

    Name: str = ""
    Hard: int = 0
    Soft: int = 0


class BindOptions(Struct, frozen=True):
    """Options of a bind mount."""

    Propagation: str | UnsetType = UNSET
    NonRecursive: bool | UnsetType = UNSET
    CreateMountpoint: bool | UnsetType = UNSET
    ReadOnlyNonRecursive: bool | UnsetType = UNSET
    ReadOnlyForceRecursive: bool | UnsetType = UNSET


class VolumeDriverConfig(Struct, frozen=True):
    """The driver that creates a volume on first use."""

    Name: str | UnsetType = UNSET
    Options: dict[str, str] | UnsetType | None = UNSET


class VolumeOptions(Struct, frozen=True):
    """Options of a volume mount."""

    NoCopy: bool | UnsetType = UNSET
    Labels: dict[str, str] | UnsetType | None = UNSET
    Subpath: str | UnsetType = UNSET
    DriverConfig: VolumeDriverConfig | UnsetType | None = UNSET


class TmpfsOptions(Struct, frozen=True):
    """Options of a tmpfs mount: size in bytes, mode as an integer."""

    SizeBytes: int | UnsetType = UNSET
    Mode: int | UnsetType = UNSET
    Options: list[list[str]] | UnsetType | None = UNSET


class ImageOptions(Struct, frozen=True):
    """Options of an image mount."""

    Subpath: str | UnsetType = UNSET


class ClusterOptions(Struct, frozen=True):
    """Options of a cluster volume mount; currently empty."""


class Mount(Struct, frozen=True, kw_only=True):
    """A mount as `--mount` specifies it: bind, volume, tmpfs, image or cluster."""

    Type: str = ""
    Source: str | UnsetType = UNSET
    Target: str = ""
    ReadOnly: bool | UnsetType = UNSET
    Consistency: str | UnsetType = UNSET
    BindOptions: BindOptions | UnsetType | None = UNSET
    VolumeOptions: VolumeOptions | UnsetType | None = UNSET
    TmpfsOptions: TmpfsOptions | UnsetType | None = UNSET
    ImageOptions: ImageOptions | UnsetType | None = UNSET
    ClusterOptions: ClusterOptions | UnsetType | None = UNSET


class Resources(Struct, frozen=True, kw_only=True):
    """Resource limits. Memory is in bytes; 0 means unlimited."""

    CpuShares: int = 0
    Memory: int = 0
    NanoCpus: int = 0
    CgroupParent: str = ""
    BlkioWeight: int = 0
    BlkioWeightDevice: list[WeightDevice] | None = None
    BlkioDeviceReadBps: list[ThrottleDevice] | None = None
    BlkioDeviceWriteBps: list[ThrottleDevice] | None = None
    BlkioDeviceReadIOps: list[ThrottleDevice] | None = None
    BlkioDeviceWriteIOps: list[ThrottleDevice] | None = None
    CpuPeriod: int = 0
    CpuQuota: int = 0
    CpuRealtimePeriod: int = 0
    CpuRealtimeRuntime: int = 0
    CpusetCpus: str = ""
    CpusetMems: str = ""
    Devices: list[DeviceMapping] | None = None
    DeviceCgroupRules: list[str] | None = None
    DeviceRequests: list[DeviceRequest] | None = None
    KernelMemory: int | UnsetType = UNSET
    KernelMemoryTCP: int | UnsetType = UNSET
    MemoryReservation: int = 0
    MemorySwap: int = 0
    MemorySwappiness: int | None = None
    OomKillDisable: bool | None = None
    PidsLimit: int | None = None
    Ulimits: list[Ulimit] | None = None
    CpuCount: int = 0
    CpuPercent: int = 0
    IOMaximumIOps: int = 0
    IOMaximumBandwidth: int = 0


class HostConfig(Resources, frozen=True, kw_only=True):
    """Settings that depend on the host: mounts, ports, namespaces, privileges, limits."""

    Binds: list[str] | None = None
    ContainerIDFile: str = ""
    LogConfig: LogConfig = LogConfig()
    NetworkMode: str = ""
    PortBindings: dict[str, list[PortBinding] | None] | None = None
    RestartPolicy: RestartPolicy = RestartPolicy()
    AutoRemove: bool = False
    VolumeDriver: str = ""
    VolumesFrom: list[str] | None = None
    ConsoleSize: list[int] = field(default_factory=lambda: [0, 0])
    Annotations: dict[str, str] | UnsetType | None = UNSET
    CapAdd: StrSlice | None = None
    CapDrop: StrSlice | None = None
    CgroupnsMode: str = ""
    Dns: list[str] | None = None
    DnsOptions: list[str] | None = None
    DnsSearch: list[str] | None = None
    ExtraHosts: list[str] | None = None
    GroupAdd: list[str] | None = None
    IpcMode: str = ""
    Cgroup: str = ""
    Links: list[str] | None = None
    OomScoreAdj: int = 0
    PidMode: str = ""
    Privileged: bool = False
    PublishAllPorts: bool = False
    ReadonlyRootfs: bool = False
    SecurityOpt: list[str] | None = None
    StorageOpt: dict[str, str] | UnsetType | None = UNSET
    Tmpfs: dict[str, str] | UnsetType | None = UNSET
    UTSMode: str = ""
    UsernsMode: str = ""
    ShmSize: int = 0
    Sysctls: dict[str, str] | UnsetType | None = UNSET
    Runtime: str = ""
    Isolation: str = ""
    Mounts: list[Mount] | UnsetType | None = UNSET
    MaskedPaths: list[str] | None = None
    ReadonlyPaths: list[str] | None = None
    Init: bool | UnsetType | None = UNSET


class ContainerCreateRequest(ContainerConfig, frozen=True, kw_only=True):
    """The body of POST /containers/create: the configuration, HostConfig and NetworkingConfig."""

    HostConfig: HostConfig | None = None
    NetworkingConfig: NetworkingConfig | None = None


class ContainerCreateResponse(Struct, frozen=True):
    """The response to POST /containers/create."""

    Id: str
    Warnings: list[str] = field(default_factory=list)


class ContainerUpdateRequest(Resources, frozen=True, kw_only=True):
    """The body of POST /containers/{id}/update. Zero or omitted values remain unchanged."""

    RestartPolicy: RestartPolicy = RestartPolicy()


class ContainerUpdateResponse(Struct, frozen=True):
    """The response to POST /containers/{id}/update."""

    Warnings: list[str]


class HealthcheckResult(Struct, frozen=True):
    """The result of one probe. Times are in RFC 3339 format; Output is limited to 4096 bytes."""

    Start: str
    End: str
    ExitCode: int
    Output: str


class Health(Struct, frozen=True):
    """The current health status, and the last five probes."""

    Status: str = "none"
    FailingStreak: int = 0
    Log: list[HealthcheckResult] | None = None


class ContainerState(Struct, frozen=True, kw_only=True):
    """A container's state in the inspect response; times are RFC 3339 with nanoseconds."""

    Status: str = "created"
    Running: bool = False
    Paused: bool = False
    Restarting: bool = False
    OOMKilled: bool = False
    Dead: bool = False
    Pid: int = 0
    ExitCode: int = 0
    Error: str = ""
    StartedAt: str = "0001-01-01T00:00:00Z"
    FinishedAt: str = "0001-01-01T00:00:00Z"
    Health: Health | UnsetType = UNSET


class MountPoint(Struct, frozen=True, kw_only=True):
    """A mount in the inspect and list responses."""

    Type: str = ""
    Name: str | UnsetType = UNSET
    Source: str = ""
    Destination: str = ""
    Driver: str | UnsetType = UNSET
    Mode: str = ""
    RW: bool = True
    Propagation: str = ""


class DriverData(Struct, frozen=True):
    """The storage driver's data about an object."""

    Name: str
    Data: dict[str, str] | None = None


class NetworkSettings(Struct, frozen=True, kw_only=True):
    """A container's endpoints and ports. Top-level address fields describe the default bridge."""

    Bridge: str = ""
    SandboxID: str = ""
    SandboxKey: str = ""
    Ports: dict[str, list[PortBinding] | None] | None = field(default_factory=dict)
    HairpinMode: bool = False
    LinkLocalIPv6Address: str = ""
    LinkLocalIPv6PrefixLen: int = 0
    SecondaryIPAddresses: list[Any] | None = None
    SecondaryIPv6Addresses: list[Any] | None = None
    EndpointID: str = ""
    Gateway: str = ""
    GlobalIPv6Address: str = ""
    GlobalIPv6PrefixLen: int = 0
    IPAddress: str = ""
    IPPrefixLen: int = 0
    IPv6Gateway: str = ""
    MacAddress: str = ""
    Networks: dict[str, EndpointSettings] = field(default_factory=dict)


class SnapshotStorage(Struct, frozen=True):
    """The snapshotter of a container's root file system."""

    Name: str = "overlayfs"


class RootFSStorage(Struct, frozen=True):
    """The storage of a container's root file system."""

    Snapshot: SnapshotStorage = SnapshotStorage()


class ContainerStorage(Struct, frozen=True):
    """The storage of a container (API 1.52 and newer)."""

    RootFS: RootFSStorage = RootFSStorage()


class ContainerInspectResponse(Struct, frozen=True, kw_only=True):
    """GET /containers/{id}/json."""

    Id: str
    Created: str
    Path: str
    Args: list[str]
    State: ContainerState
    Image: str
    ResolvConfPath: str = ""
    HostnamePath: str = ""
    HostsPath: str = ""
    LogPath: str = ""
    Name: str
    RestartCount: int = 0
    Driver: str = "overlay2"
    Platform: str = "linux"
    MountLabel: str = ""
    ProcessLabel: str = ""
    AppArmorProfile: str = ""
    ExecIDs: list[str] | None = None
    HostConfig: HostConfig
    GraphDriver: DriverData
    Storage: ContainerStorage | UnsetType = UNSET
    ImageManifestDescriptor: Any = UNSET
    SizeRw: int | UnsetType = UNSET
    SizeRootFs: int | UnsetType = UNSET
    Mounts: list[MountPoint] = field(default_factory=list)
    Config: ContainerConfig
    NetworkSettings: NetworkSettings


class Port(Struct, frozen=True, kw_only=True):
    """A port in a container listing. PublicPort is omitted if the port is not published."""

    IP: str | UnsetType = UNSET
    PrivatePort: int
    PublicPort: int | UnsetType = UNSET
    Type: str


class SummaryHostConfig(Struct, frozen=True):
    """The part of HostConfig that a listing shows."""

    NetworkMode: str = ""
    Annotations: dict[str, str] | UnsetType | None = UNSET


class SummaryNetworkSettings(Struct, frozen=True):
    """The part of NetworkSettings that a listing shows."""

    Networks: dict[str, EndpointSettings] = field(default_factory=dict)


class HealthSummary(Struct, frozen=True):
    """A container's health status in a listing (API 1.52 and newer)."""

    Status: str = "none"
    FailingStreak: int = 0


class ContainerSummary(Struct, frozen=True, kw_only=True):
    """One row of GET /containers/json."""

    Id: str
    Names: list[str]
    Image: str
    ImageID: str
    ImageManifestDescriptor: Any = UNSET
    Command: str
    Created: int
    Ports: list[Port]
    SizeRw: int | UnsetType = UNSET
    SizeRootFs: int | UnsetType = UNSET
    Labels: dict[str, str]
    State: str
    Status: str
    Health: HealthSummary | UnsetType = UNSET
    HostConfig: SummaryHostConfig
    NetworkSettings: SummaryNetworkSettings
    Mounts: list[MountPoint]


class ContainerWaitExitError(Struct, frozen=True):
    """The error of a failed wait."""

    Message: str


class ContainerWaitResponse(Struct, frozen=True):
    """The response to POST /containers/{id}/wait, sent once the condition is met."""

    StatusCode: int
    Error: ContainerWaitExitError | UnsetType = UNSET


class ContainerTopResponse(Struct, frozen=True):
    """The process table of a container, as ps prints it."""

    Titles: list[str]
    Processes: list[list[str]]


class FilesystemChange(Struct, frozen=True):
    """A path that differs from the image. Kind is 0 (modified), 1 (added) or 2 (deleted)."""

    Path: str
    Kind: int
