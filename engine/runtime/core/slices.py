"""The systemd cgroup driver: driver selection, slice paths, and scope unit properties.

Source:  systemd.slice(5): dashes separate the levels of the hierarchy; `-.slice` is the root.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from engine.runtime.core.kernel_features import KernelFeatures
from skep.api.errors import InvalidArgument

_SUFFIX = ".slice"


class SliceNotActive(InvalidArgument):
    """systemd has not created the slice, so a cgroup at its path would have no limits."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"cgroup-parent: the slice {name} is not active, so its limits would not apply: "
            f"start it (systemctl start {name}), also at boot, or choose another slice"
        )


def is_slice(parent: str) -> bool:
    """Return whether a cgroup parent is a systemd slice name rather than a path."""
    return parent.endswith(_SUFFIX) and "/" not in parent


def slice_path(name: str) -> str:
    """Return the path of a slice: /a.slice/a-b.slice for a-b.slice. Errors: InvalidArgument."""
    if name == f"-{_SUFFIX}":
        return "/"
    parts = name.removesuffix(_SUFFIX).split("-")
    if not all(parts):
        raise InvalidArgument(f"cgroup-parent: {name} is not a valid name of a slice")
    levels = ("-".join(parts[:count]) for count in range(1, len(parts) + 1))
    return "".join(f"/{level}{_SUFFIX}" for level in levels)


def choose_cgroup_driver(configured: str, parent: str, features: KernelFeatures) -> str:
    """Return "systemd" or "cgroupfs" for the containers below a cgroup parent.

    As in Docker, systemd is the default on cgroup v2. If the parent is a path rather than a slice,
    cgroupfs is used, because systemd creates cgroups only in slices.
    """
    is_wanted = configured == "systemd" or (not configured and features.cgroup_version == 2)
    is_possible = features.has_systemd_cgroups and (not parent or is_slice(parent))
    return "systemd" if is_wanted and is_possible else "cgroupfs"


def is_scope(cgroups_path: str) -> bool:
    """Return whether an OCI `cgroupsPath` names a systemd scope: SLICE:PREFIX:NAME."""
    return bool(cgroups_path) and not cgroups_path.startswith("/")


def build_scope_annotations(resources: Mapping[str, Any]) -> dict[str, str]:
    """Return annotations for the scope unit properties that runc does not derive from limits."""
    # Garbage-collect failed scopes too: the container reuses the unit name at its next start.
    properties = {"CollectMode": "'inactive-or-failed'"}
    if "pids" not in resources:  # otherwise DefaultTasksMax applies
        properties["TasksMax"] = f"uint64 {2**64 - 1}"
    memory = resources.get("memory", {})
    if "swap" in memory and memory["swap"] == memory["limit"]:  # runc 1.1 omits a limit of 0
        properties["MemorySwapMax"] = "uint64 0"
    return {f"org.systemd.property.{name}": value for name, value in properties.items()}
