"""What a client asks of a build, whichever way it asks."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from engine.core.images.manifest import Platform

CONTEXT = "context"  # the name of the client's own context among the local ones
CPU_PERIOD_US = 100_000  # the kernel's default


@dataclass(frozen=True, slots=True, kw_only=True)
class StepLimits:
    """Limits of each step's processes; 0 and "" mean the defaults.

    `ulimits` are (name, soft, hard).
    """

    shm_bytes: int = 0
    memory_bytes: int = 0
    memory_swap_bytes: int = 0
    cpu_shares: int = 0
    cpu_period_us: int = 0
    cpu_quota_us: int = 0
    cpuset_cpus: str = ""
    cpuset_mems: str = ""
    cgroup_parent: str = ""
    ulimits: tuple[tuple[str, int, int], ...] = ()

    def within(self, memory_bytes: int, cpus: float) -> StepLimits:
        """Return these limits, lowered to the operator's; 0 is no limit, and swap counts."""
        limits = self
        if memory_bytes:
            lower = min(self.memory_bytes or memory_bytes, memory_bytes)
            limits = replace(limits, memory_bytes=lower, memory_swap_bytes=lower)
        if cpus and not 0 < self.cpu_quota_us / (self.cpu_period_us or CPU_PERIOD_US) <= cpus:
            quota_us = round(cpus * CPU_PERIOD_US)
            limits = replace(limits, cpu_period_us=CPU_PERIOD_US, cpu_quota_us=quota_us)
        return limits


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildOptions:
    """Choices that decide what is built; where files and results go is said elsewhere.

    `arguments` are build args, None for one that the client wants unset. `no_cache` None uses the
    cache, () builds every stage anew, names build those stages anew. `named_contexts` replace the
    stage or image of that name: `local:NAME`, `docker-image://REF`, `input:KEY`, a URL.
    `add_hosts` are (name, address). `network` is "" (the default), "none", "host" or a network's
    name. `pull` asks the registry for base images even if they are here.
    `platforms` () is the machine's own. `generator` is the image that lists the packages in each
    result, "" for no list.
    """

    target: str = ""
    arguments: Mapping[str, str | None] = field(default_factory=dict)
    labels: Mapping[str, str] = field(default_factory=dict)
    platforms: tuple[Platform, ...] = ()
    no_cache: tuple[str, ...] | None = None
    pull: bool = False
    named_contexts: Mapping[str, str] = field(default_factory=dict)
    add_hosts: tuple[tuple[str, str], ...] = ()
    network: str = ""
    allow_insecure: bool = False
    allow_host_network: bool = False
    hostname: str = ""
    limits: StepLimits = field(default_factory=StepLimits)
    generator: str = ""
