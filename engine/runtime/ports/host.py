"""Interfaces to the host: its properties, kernel features, devices, processes and counters."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from engine.runtime.core.cdi import CdiSpec
from engine.runtime.core.kernel_features import Device, KernelFeatures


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
    `monitor` and `python` are the versions of conmon and Python; `revision` is the engine's commit.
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


class Kernel(Protocol):
    """Reports the kernel's features and the host's devices."""

    def features(self) -> KernelFeatures:
        """Return the kernel's features, which are read once and cached."""

    def is_slice_active(self, path: str) -> bool:
        """Return whether systemd has created the slice at this path; True without systemd."""
        ...

    async def list_devices(self) -> Sequence[Device]:
        """Return every device node below /dev, for a privileged container."""

    async def find_devices(self, path: str, *, may_be_empty: bool = False) -> Sequence[Device]:
        """Return the device at a host path, or all devices below a directory.

        The returned devices have their paths on the host.
        may_be_empty:  accept a directory without devices.
        Errors:  InvalidArgument if there is none: `error gathering device information while adding
                 custom device "PATH": no such file or directory`.
        """

    async def cdi_specs(self, directories: Sequence[Path]) -> Sequence[CdiSpec]:
        """Return the CDI device specifications in these directories, lowest precedence first."""

    async def binfmt_handlers(self) -> Sequence[str]:
        """Return the text of each binfmt_misc entry."""

    async def read_propagation(self, path: str) -> tuple[str, str]:
        """Return the mount point containing a path, and its mode: shared, slave or private."""


class ProcessLister(Protocol):
    """Lists processes. All pids refer to the host's PID namespace."""

    async def list_pids(self, pid: int) -> frozenset[int]:
        """Return the pids in the container whose init process is `pid`.

        Includes nested cgroups; empty if the process has exited.
        """

    async def run_ps(self, arguments: Sequence[str]) -> str:
        """Return the output of `ps` with these arguments, its header first.

        Errors:  InvalidArgument with the message of `ps` if it refuses the arguments.
        """


class StatsTarget(Struct, frozen=True):
    """A container to collect stats from; `pid` identifies its init process."""

    container_id: str
    pid: int


@dataclass(frozen=True, slots=True, kw_only=True)
class CounterFiles:
    """The unparsed content of a container's counter files.

    `files` maps cgroup file names to their content, and omits missing files. `net_dev` is the
    container's /proc/net/dev, and `cpu_stat` comes from the host's /proc/stat. `version` is the
    cgroup version, and `read_ns` is the time of the read, in nanoseconds since the epoch.
    """

    version: int
    read_ns: int
    files: dict[str, str] = field(default_factory=dict)
    net_dev: str = ""
    cpu_stat: str = ""


class StatsFiles(Protocol):
    """Reads the cgroup and network counters of containers."""

    async def read(self, containers: Sequence[StatsTarget]) -> dict[str, CounterFiles]:
        """Return counters by container id, for containers whose process still runs."""
