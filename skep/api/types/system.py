"""Version, info and disk usage (Engine API 1.56)."""

from __future__ import annotations

from typing import Any

from msgspec import UNSET, Struct, UnsetType, field

from skep.api.types.resources import GenericResource
from skep.api.types.swarm import SwarmInfo


class PlatformName(Struct, frozen=True):
    """The server's name."""

    Name: str


class ComponentVersion(Struct, frozen=True):
    """A component of the engine, with its version."""

    Name: str
    Version: str
    Details: dict[str, str] | None = None


class SystemVersion(Struct, frozen=True, kw_only=True):
    """GET /version."""

    Platform: PlatformName
    Components: list[ComponentVersion]
    Version: str
    ApiVersion: str
    MinAPIVersion: str
    GitCommit: str = ""
    GoVersion: str = ""
    Os: str = "linux"
    Arch: str
    KernelVersion: str
    Experimental: bool | UnsetType = UNSET
    BuildTime: str = ""


class PluginsInfo(Struct, frozen=True):
    """The available plugins and built-in drivers, by type."""

    Volume: list[str]
    Network: list[str]
    Authorization: list[str] | None
    Log: list[str]


class IndexInfo(Struct, frozen=True):
    """The settings for a registry."""

    Name: str
    Mirrors: list[str]
    Secure: bool
    Official: bool


class RegistryServiceConfig(Struct, frozen=True, kw_only=True):
    """Registries that the operator configured."""

    InsecureRegistryCIDRs: list[str]
    IndexConfigs: dict[str, IndexInfo]
    Mirrors: list[str] | None = None


class Runtime(Struct, frozen=True):
    """An OCI runtime that containers may select."""

    path: str
    runtimeArgs: list[str] | UnsetType = UNSET
    status: dict[str, str] | UnsetType = UNSET


class Commit(Struct, frozen=True):
    """The Git commit of an external binary. Before API 1.50, `Expected` duplicates `ID`."""

    ID: str = ""
    Expected: str | UnsetType = UNSET


class AddressPoolInfo(Struct, frozen=True):
    """A default address pool, from which network subnets are allocated."""

    Base: str
    Size: int


class FirewallInfo(Struct, frozen=True):
    """The firewall backend, with its details as label-value pairs."""

    Driver: str
    Info: list[list[str]] | UnsetType = UNSET


class SystemInfo(Struct, frozen=True, kw_only=True):
    """The response to GET /info. Memory is in bytes; the time is in RFC 3339 with nanoseconds.

    `BridgeNfIptables` and `BridgeNfIp6tables` are included only before API 1.50.
    """

    ID: str
    Containers: int
    ContainersRunning: int
    ContainersPaused: int
    ContainersStopped: int
    Images: int
    Driver: str
    DriverStatus: list[list[str]]
    Plugins: PluginsInfo
    MemoryLimit: bool
    SwapLimit: bool
    CpuCfsPeriod: bool
    CpuCfsQuota: bool
    CPUShares: bool
    CPUSet: bool
    PidsLimit: bool
    OomKillDisable: bool
    IPv4Forwarding: bool
    BridgeNfIptables: bool | UnsetType = UNSET
    BridgeNfIp6tables: bool | UnsetType = UNSET
    Debug: bool
    NFd: int
    NGoroutines: int
    SystemTime: str
    LoggingDriver: str
    CgroupDriver: str
    CgroupVersion: str
    NEventsListener: int
    KernelVersion: str
    OperatingSystem: str
    OSVersion: str
    OSType: str = "linux"
    Architecture: str
    IndexServerAddress: str = "https://index.docker.io/v1/"
    RegistryConfig: RegistryServiceConfig
    NCPU: int
    MemTotal: int
    GenericResources: list[GenericResource] | None = None
    DockerRootDir: str
    HttpProxy: str = ""
    HttpsProxy: str = ""
    NoProxy: str = ""
    Name: str
    Labels: list[str] = field(default_factory=list)
    ExperimentalBuild: bool = False
    ServerVersion: str
    Runtimes: dict[str, Runtime]
    DefaultRuntime: str
    Swarm: SwarmInfo = SwarmInfo()
    LiveRestoreEnabled: bool
    Isolation: str = ""
    InitBinary: str = ""
    ContainerdCommit: Commit = Commit()
    RuncCommit: Commit = Commit()
    InitCommit: Commit = Commit()
    SecurityOptions: list[str]
    DefaultAddressPools: list[AddressPoolInfo] | UnsetType = UNSET
    FirewallBackend: FirewallInfo | UnsetType = UNSET
    CDISpecDirs: list[str] = field(default_factory=list)
    Warnings: list[str] = field(default_factory=list)


class DiskUsageSummary(Struct, frozen=True, kw_only=True):
    """Disk usage of one kind of object, in bytes; only verbose responses include Items."""

    ActiveCount: int = 0
    TotalCount: int = 0
    Reclaimable: int = 0
    TotalSize: int = 0
    Items: list[Any] | UnsetType = UNSET


class LegacyDataUsage(Struct, frozen=True, kw_only=True):
    """GET /system/df before API 1.52: the objects themselves, with their sizes."""

    LayersSize: int | UnsetType = UNSET
    Images: list[Any] | UnsetType | None = UNSET
    Containers: list[Any] | UnsetType | None = UNSET
    Volumes: list[Any] | UnsetType | None = UNSET
    BuildCache: list[Any] | UnsetType | None = UNSET
    BuilderSize: int | UnsetType = UNSET


class SystemDataUsage(LegacyDataUsage, frozen=True, kw_only=True):
    """GET /system/df since API 1.52. Object types that were not requested are omitted.

    The legacy fields are included unless the response is verbose, since clients still read them.
    """

    ImageUsage: DiskUsageSummary | UnsetType = UNSET
    ContainerUsage: DiskUsageSummary | UnsetType = UNSET
    VolumeUsage: DiskUsageSummary | UnsetType = UNSET
    BuildCacheUsage: DiskUsageSummary | UnsetType = UNSET


class BuildCache(Struct, frozen=True, kw_only=True):
    """A build cache record. Size is in bytes, and times are in RFC 3339 format."""

    ID: str
    Parents: list[str] | None = None
    Type: str
    Description: str = ""
    InUse: bool = False
    Shared: bool = False
    Size: int = 0
    CreatedAt: str
    LastUsedAt: str
    UsageCount: int = 0


class BuildPruneReport(Struct, frozen=True):
    """The response to POST /build/prune; SpaceReclaimed is in bytes."""

    CachesDeleted: list[str] | None = None
    SpaceReclaimed: int = 0
