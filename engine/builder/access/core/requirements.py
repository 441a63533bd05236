"""List the entitlements that a build's options and steps require.

The rule tables are allowlists that map each option or RUN field to the entitlements it requires.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from engine.builder.plan.options import BuildOptions
from engine.builder.plan.steps import (
    BuildPlan,
    GitFiles,
    Mount,
    RemoteFile,
    RunCommand,
    list_inputs,
)
from skep.api.access.fields.mounts import list_target_requirements
from skep.api.access.fields.process import list_ulimit_requirements
from skep.api.access.fields.rules import HARMLESS, FieldRule, apply_rules, require_if
from skep.api.access.rights import Requirement
from skep.api.types.auth.access import Entitlement
from skep.api.types.containers import Ulimit

_HARMLESS_MOUNTS: Final = frozenset({"bind", "cache", "tmpfs", "secret", "ssh"})


def _list_network_requirements(network: str, field: str) -> list[Requirement]:
    if network.startswith("container:"):
        return [Requirement(f"{field}=container", None)]
    return require_if(network == "host", f"{field}=host", Entitlement.HOST_NAMESPACES)


def _iter_mount_requirements(mounts: Iterable[Mount], _field: str) -> Iterator[Requirement]:
    for mount in mounts:
        field = f"RUN --mount=type={mount.kind}"
        yield from require_if(mount.kind not in _HARMLESS_MOUNTS, field, None)
        yield from list_target_requirements(mount.target, field)


LIMIT_RULES: Final[Mapping[str, FieldRule]] = {
    **dict.fromkeys(
        (
            "shm_bytes", "memory_bytes", "memory_swap_bytes", "cpu_shares", "cpu_period_us",
            "cpu_quota_us", "cpuset_cpus", "cpuset_mems",
        ),
        HARMLESS,
    ),
    "cgroup_parent": lambda *_: [Requirement("--cgroup-parent", Entitlement.NO_LIMITS)],
    "ulimits": HARMLESS,  # checked separately in `list_option_requirements`
}  # fmt: skip

OPTION_RULES: Final[Mapping[str, FieldRule]] = {
    **dict.fromkeys(
        (
            "target", "build_args", "labels", "platforms", "no_cache", "pull", "add_hosts",
            "hostname", "context_kind", "export_stages",
            # These resolve to images and sources, which are checked as part of the plan.
            "named_contexts", "sbom_generator",
            # These flags only let a step request a privilege, and each step is checked separately.
            # Also, buildx allows host networking in every build.
            "allow_insecure", "allow_host_network",
        ),
        HARMLESS,
    ),
    "owner": None,
    "network": lambda network, _: _list_network_requirements(network, "--network"),
    "limits": lambda limits, _: apply_rules(limits, LIMIT_RULES),
}  # fmt: skip

COMMAND_RULES: Final[Mapping[str, FieldRule]] = {
    **dict.fromkeys(("arguments", "environment", "proxies", "directory", "user"), HARMLESS),
    "mounts": _iter_mount_requirements,
    "network": lambda network, _: _list_network_requirements(network, "RUN --network"),
    "is_privileged": lambda *_: [Requirement("RUN --security=insecure", Entitlement.PRIVILEGED)],
}

REMOTE_SOURCE: Final = Requirement(
    "a build context or an ADD from an address", Entitlement.DAEMON_REQUESTS
)


def list_option_requirements(
    options: BuildOptions, default_ulimits: Iterable[Ulimit] = ()
) -> list[Requirement]:
    """Return the requirements of the options that apply to the whole build."""
    ulimits = [Ulimit(name, Soft=soft, Hard=hard) for name, soft, hard in options.limits.ulimits]
    return [
        *apply_rules(options, OPTION_RULES),
        *list_ulimit_requirements(ulimits, "--ulimit", default_ulimits),
    ]


def list_plan_requirements(plan: BuildPlan) -> Iterator[Requirement]:
    """Yield the requirements of all steps, including cached steps and ONBUILD triggers."""
    for step in plan.steps:
        if isinstance(step.action, RunCommand):
            yield from apply_rules(step.action, COMMAND_RULES)
        if any(isinstance(part.source, RemoteFile | GitFiles) for part in list_inputs(step.action)):
            yield REMOTE_SOURCE
