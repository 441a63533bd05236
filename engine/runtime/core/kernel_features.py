"""Kernel features that a container's configuration depends on."""

from __future__ import annotations

from dataclasses import dataclass

from msgspec import Struct


class Device(Struct, frozen=True):
    """A device node. `kind` is "c" (character) or "b" (block); `mode` is the permission bits."""

    path: str
    kind: str
    major: int
    minor: int
    mode: int = 0o666
    uid: int = 0
    gid: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class KernelFeatures:
    """Features of the host's kernel.

    controllers:          the cgroup controllers by their v1 names: cpu, cpuset, memory, pids,
                          blkio, hugetlb, devices, freezer.
    capabilities:         the CAP_* names that the daemon can grant.
    kernel:               the major and minor version.
    architecture:         as printed by `uname -m`, such as x86_64.
    has_x32:              the kernel supports the x32 ABI.
    has_systemd_cgroups:  systemd manages the cgroups, so cgroup parents are slices.
    may_raise_limits:     the daemon has CAP_SYS_RESOURCE, which is needed to raise hard limits
                          and to lower oom_score_adj.
    has_cgroups:          the daemon may create cgroups; a rootless one needs delegation.
    max_gid:              the highest group id in the daemon's user namespace.
    online_cpus:          the CPUs that a cpuset may use.
    online_mems:          the NUMA memory nodes that a cpuset may use.
    thermal_cpus:         the CPUs that have thermal throttle counters in sysfs.
    """

    cgroup_version: int
    controllers: frozenset[str]
    capabilities: frozenset[str]
    cpus: int
    memory_bytes: int
    kernel: tuple[int, int]
    architecture: str
    has_swap_limit: bool = True
    has_swappiness: bool = True
    has_oom_kill_disable: bool = True
    has_blkio_weight: bool = True
    has_seccomp: bool = True
    has_x32: bool = True
    has_apparmor: bool = False
    has_systemd_cgroups: bool = False
    has_ipv6: bool = True
    is_rootless: bool = False
    has_cgroups: bool = True
    max_gid: int = (1 << 31) - 1
    may_raise_limits: bool = True
    oom_score_adj: int = 0
    online_cpus: frozenset[int] = frozenset({0})
    online_mems: frozenset[int] = frozenset({0})
    thermal_cpus: tuple[int, ...] = ()
