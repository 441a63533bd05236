"""Options for BuildKit and classic builds, and the build arguments that configure the builder."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, auto

from engine.builder.dockerfile.instructions import Arg, Dockerfile
from engine.builder.plan.git_url import is_http_url
from skep.api.go_text import parse_bool
from skep.registry.core.manifest import OciPlatform

CONTEXT = "context"  # the name of the main build context among the local contexts
CPU_PERIOD_US = 100_000  # the kernel's default


class ContextKind(Enum):
    """The kind of the main build context, which determines ignore rules and file owners."""

    LOCAL = auto()
    """A client's directory: `.dockerignore` applies, and root owns all files."""
    GIT = auto()
    """A git repository: `.dockerignore` does not apply."""
    ARCHIVE = auto()
    """A tarball sent to BuildKit: `.dockerignore` does not apply, and files keep their owners."""
    CLASSIC = auto()
    """A tarball sent to the classic builder: root owns all files. The client has already removed
    the ignored files, so only `.dockerignore` itself and the Dockerfile remain to be excluded."""


def detect_context_kind(url: str) -> ContextKind:
    """Return the kind of a BuildKit context from its URL; "" is a local context."""
    if not url:
        return ContextKind.LOCAL
    return ContextKind.ARCHIVE if is_http_url(url) else ContextKind.GIT


@dataclass(frozen=True, slots=True, kw_only=True)
class StepLimits:
    """Resource limits for each build step; 0 and "" select the defaults.

    Each entry of `ulimits` is a (name, soft, hard) tuple.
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

    def capped_at(self, memory_bytes: int, cpus: float) -> StepLimits:
        """Return a copy of these limits that does not exceed the daemon's memory and CPU limits.

        An argument of 0 means unlimited. `memory_bytes` includes swap.
        """
        limits = self
        if memory_bytes:
            capped_bytes = min(self.memory_bytes or memory_bytes, memory_bytes)
            limits = replace(limits, memory_bytes=capped_bytes, memory_swap_bytes=capped_bytes)
        if cpus and not 0 < self.cpu_quota_us / (self.cpu_period_us or CPU_PERIOD_US) <= cpus:
            quota_us = round(cpus * CPU_PERIOD_US)
            limits = replace(limits, cpu_period_us=CPU_PERIOD_US, cpu_quota_us=quota_us)
        return limits


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildOptions:
    """Options that determine what is built. The context and exporters are set elsewhere.

    build_args: the `--build-arg` values. None marks an argument that the client unsets.
    platforms: the target platforms. If empty, the host's platform is used.
    no_cache: None to use the cache, () to rebuild all stages, or the stage names to rebuild.
    pull: query the registry even for base images that exist locally.
    named_contexts: the `--build-context` values, each of which replaces the stage or image of that
        name. A value is `local:NAME`, `docker-image://REF`, `input:KEY` or a URL.
    add_hosts: extra /etc/hosts entries, as (name, address).
    network: "" for the default, "none", "host", or the name of a network.
    owner: for a restricted user, the stack that owns the build steps. Set by the daemon.
    sbom_generator: the SBOM scanner image, or "" for no SBOM.
    export_stages: also create an image for each stage before the target.
    """

    target: str = ""
    build_args: Mapping[str, str | None] = field(default_factory=dict)
    labels: Mapping[str, str] = field(default_factory=dict)
    platforms: tuple[OciPlatform, ...] = ()
    no_cache: tuple[str, ...] | None = None
    pull: bool = False
    named_contexts: Mapping[str, str] = field(default_factory=dict)
    add_hosts: tuple[tuple[str, str], ...] = ()
    network: str = ""
    owner: str = ""
    allow_insecure: bool = False
    allow_host_network: bool = False
    hostname: str = ""
    limits: StepLimits = field(default_factory=StepLimits)
    sbom_generator: str = ""
    context_kind: ContextKind = ContextKind.LOCAL
    export_stages: bool = False


# Build arguments that configure the builder itself.
#
# Source:  the Dockerfile reference, "BuildKit built-in build args".

CACHE_MOUNT_NS = "BUILDKIT_CACHE_MOUNT_NS"
HOSTNAME = "BUILDKIT_SANDBOX_HOSTNAME"
INLINE_CACHE = "BUILDKIT_INLINE_CACHE"
KEEP_GIT_DIR = "BUILDKIT_CONTEXT_KEEP_GIT_DIR"
MULTI_PLATFORM = "BUILDKIT_MULTI_PLATFORM"
SYNTAX = "BUILDKIT_SYNTAX"

_BOOLEAN_ARGS = frozenset({INLINE_CACHE, KEEP_GIT_DIR, MULTI_PLATFORM})
# Clients read BUILDKIT_BUILD_NAME from the build's history record.
_SUPPORTED_ARGS = _BOOLEAN_ARGS | {
    CACHE_MOUNT_NS, HOSTNAME, SYNTAX, "BUILDKIT_BUILD_NAME", "BUILDKIT_DOCKERFILE_CHECK",
    "BUILDKIT_SBOM_SCAN_CONTEXT", "BUILDKIT_SBOM_SCAN_STAGE",
}  # fmt: skip


def is_enabled(build_args: Mapping[str, str | None], name: str) -> bool:
    """Return whether a boolean build argument is true."""
    return parse_bool(build_args.get(name) or "") is True


def check_build_args(build_args: Mapping[str, str | None], dockerfile: Dockerfile) -> list[str]:
    """Return a warning for each `BUILDKIT_` build argument that is invalid or unused."""
    instructions = [
        instruction for stage in dockerfile.stages for instruction in stage.instructions
    ]
    declared = {
        name
        for instruction in (*dockerfile.arguments, *instructions)
        if isinstance(instruction, Arg)
        for name, _ in instruction.variables
    }
    warnings = []
    for name, value in sorted(build_args.items()):
        is_used = name in _SUPPORTED_ARGS or name in declared or name.startswith("BUILDKIT_ATTEST_")
        if name in _BOOLEAN_ARGS and value and parse_bool(value) is None:
            warnings.append(f"build argument {name} is neither true nor false and has no effect")
        elif name.startswith("BUILDKIT_") and not is_used:
            warnings.append(f"build argument {name[:100]} is not supported and has no effect")
    return warnings
