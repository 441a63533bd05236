"""Choose a container's cgroup: its driver, its path and its namespace."""

from __future__ import annotations

from engine.containers.env import ContainersEnv
from engine.rootless.core import limits as rootless_limits
from engine.runtime.core.oci_spec import cgroups_path
from engine.runtime.core.slices import SliceNotActive, choose_cgroup_driver, is_slice, slice_path
from engine.settings import RuntimeBinary
from skep.api.types.containers import HostConfig


def check_rootless_limits(env: ContainersEnv, host_config: HostConfig) -> None:
    """Raise InvalidArgument if the daemon is rootless, and cannot apply one of the limits."""
    features = env.kernel.features()
    if features.is_rootless:
        rootless_limits.check_delegated(host_config, features)


def resolve_cgroups_path(
    env: ContainersEnv, host_config: HostConfig, container_id: str, *, may_use_systemd: bool = True
) -> str:
    """Return the `cgroupsPath` of a container's OCI spec.

    Errors:  InvalidArgument, SliceNotActive (the container would escape the slice's limits).
    """
    # Check again: the daemon may have lost cgroup controllers since the container was created.
    check_rootless_limits(env, host_config)
    if not env.kernel.features().has_cgroups:
        return ""
    parent = host_config.CgroupParent or env.settings.current.cgroup_parent
    systemd = may_use_systemd and get_cgroup_driver(env, parent) == "systemd"
    path = cgroups_path(parent, container_id, systemd=systemd)
    if not systemd and is_slice(parent) and not env.kernel.is_slice_active(slice_path(parent)):
        raise SliceNotActive(parent)
    return path


def get_cgroup_driver(env: ContainersEnv, parent: str = "") -> str:
    """Return "systemd" or "cgroupfs" for `parent`, or for the default cgroup parent if it is ""."""
    settings, features = env.settings.current, env.kernel.features()
    return choose_cgroup_driver(settings.cgroup_driver, parent or settings.cgroup_parent, features)


def with_cgroup_driver(
    env: ContainersEnv, runtime: RuntimeBinary, host_config: HostConfig
) -> RuntimeBinary:
    """Return the runtime with `--systemd-cgroup` added if the container uses the systemd driver.

    Only the runtime's `create` command needs the flag. Later commands read the driver from the
    runtime's state.
    """
    if get_cgroup_driver(env, host_config.CgroupParent) != "systemd":
        return runtime
    return RuntimeBinary(runtime.path, (*runtime.args, "--systemd-cgroup"))


def default_cgroupns_mode(env: ContainersEnv) -> str:
    """Return the daemon's default cgroup namespace mode.

    If no mode is configured, it is "private" on cgroup v2 and "host" on cgroup v1.
    """
    if env.settings.current.default_cgroupns_mode:
        return env.settings.current.default_cgroupns_mode
    return "private" if env.kernel.features().cgroup_version == 2 else "host"
