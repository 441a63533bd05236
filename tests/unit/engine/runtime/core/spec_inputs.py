"""Build the input of an OCI runtime spec, and read the spec's mounts."""

from __future__ import annotations

from typing import Any

from engine.runtime.core import capabilities
from engine.runtime.core.kernel_features import KernelFeatures
from engine.runtime.core.oci_spec import Namespaces, SpecInput
from engine.runtime.core.users import ProcessUser
from skep.api.types.containers import ContainerConfig, HostConfig

FEATURES = KernelFeatures(
    cgroup_version=2,
    controllers=frozenset({"cpu", "memory", "pids"}),
    capabilities=frozenset(capabilities.ALL),
    cpus=2,
    memory_bytes=1 << 30,
    kernel=(6, 1),
    architecture="x86_64",
)


def spec_input(
    host: HostConfig | None = None, config: ContainerConfig | None = None, **more: Any
) -> SpecInput:
    """Return a minimal `SpecInput` with these overrides."""
    parts: dict[str, Any] = {
        "container_id": "c1",
        "config": config or ContainerConfig(),
        "host_config": host or HostConfig(),
        "path": "sh",
        "args": ["-c", "true"],
        "rootfs": "/root",
        "user": ProcessUser(0, 0, (0,)),
        "hostname": "box",
        "features": FEATURES,
        "namespaces": Namespaces(),
        "cgroups_path": "/skep/c1",
    }
    return SpecInput(**{**parts, **more})


def mounts_of(spec: dict[str, Any]) -> dict[str, dict[str, Any]]:
    """Return mounts by destination."""
    return {mount["destination"]: mount for mount in spec["mounts"]}
