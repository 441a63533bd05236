"""Host properties for GET /version and GET /info."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Protocol


@dataclass(frozen=True, slots=True, kw_only=True)
class ToolVersion:
    """The version and commit of a binary that the engine runs; "" if unknown."""

    version: str = ""
    commit: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class SupportedLimits:
    """The resource limits that the kernel supports."""

    memory: bool
    swap: bool
    oom_kill_disable: bool
    cpu_shares: bool
    cpu_quota: bool
    cpuset: bool
    pids: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class HostInfo:
    """Host properties that do not change while the daemon runs; memory is in bytes.

    `architecture` uses the kernel's spelling (x86_64), and `platform` the OCI spelling (amd64).
    `monitor` is conmon, `python` the interpreter's version, and `revision` the engine's commit.
    """

    engine_id: str
    kernel: str
    operating_system: str
    os_version: str
    architecture: str
    platform: str
    cpus: int
    memory_bytes: int
    backing_filesystem: str
    cgroup_version: int
    limits: SupportedLimits
    has_cgroups: bool = True
    runtime: ToolVersion = field(default_factory=ToolVersion)
    monitor: ToolVersion = field(default_factory=ToolVersion)
    init: ToolVersion = field(default_factory=ToolVersion)
    init_path: str = ""
    python: str = ""
    revision: str = ""


class Host(Protocol):
    """The host that the engine runs on."""

    async def info(self) -> HostInfo:
        """Return the host's properties, gathered at the first call."""

    async def runtime_features(self, command: tuple[str, ...]) -> str:
        """Return the JSON document of a runtime's `features` command; "" if it has none."""

    def hostname(self) -> str:
        """Return the host's current name."""

    def is_forwarding(self) -> bool:
        """Return whether the kernel currently forwards IPv4."""

    def has_binary(self, path: str) -> bool:
        """Return whether a binary is installed; a name without a slash is searched in PATH."""

    def count_open_files(self) -> int:
        """Return the number of descriptors that this process has open."""
