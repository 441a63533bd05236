"""Validate a `HostConfig` against the host's features before a container is created."""

from __future__ import annotations

from msgspec.structs import replace

from api.types.containers import HostConfig
from engine.containers.env import ContainersEnv
from engine.core.containers.create_checks import check_userns_remap
from engine.core.containers.etc_files import check_etc_entries
from engine.core.networks.bindings import parse_port_requests
from engine.core.runtime import capabilities
from engine.core.runtime.oci_limits import check_limits
from engine.core.runtime.oci_security import (
    masked_paths,
    parse_security_options,
    profile_warnings,
    readonly_paths,
)
from engine.core.runtime.oci_spec import cgroups_path
from engine.core.runtime.slices import SliceNotActive, choose_cgroup_driver, is_slice, slice_path
from engine.settings import RuntimeBinary


def check_host_config(env: ContainersEnv, host_config: HostConfig) -> tuple[HostConfig, list[str]]:
    """Return the host configuration with its effective limits and masked paths, and warnings.

    Errors:  InvalidArgument.
    """
    features, settings = env.kernel.features(), env.settings.current
    if settings.id_maps is not None:
        check_userns_remap(host_config)
    check_rootless_limits(env, host_config)
    host_config, warnings = check_limits(host_config, features)
    options = parse_security_options(
        host_config.SecurityOpt, no_new_privileges=settings.no_new_privileges
    )
    if not host_config.Privileged:
        host_config = replace(
            host_config,
            MaskedPaths=masked_paths(host_config, options, features),
            ReadonlyPaths=readonly_paths(host_config, options),
        )
    warnings += profile_warnings(options, features, has_selinux=env.selinux is not None)
    capabilities.resolve(
        host_config.CapAdd,
        host_config.CapDrop,
        privileged=host_config.Privileged,
        available=features.capabilities,
    )
    if not host_config.Privileged:
        capabilities.check_available(host_config.CapAdd or [], features.capabilities)
    # This call only validates the cgroup parent, so the container id does not matter.
    resolve_cgroups_path(env, host_config, "x")
    parse_port_requests(host_config.PortBindings or {}, frozenset(), publish_all=False)
    check_etc_entries(host_config.ExtraHosts or [], host_config.Dns or [])
    if host_config.NetworkMode == "host" and host_config.PortBindings:
        warnings.append("Published ports are discarded when using host network mode")
    return host_config, warnings


def check_rootless_limits(env: ContainersEnv, host_config: HostConfig) -> None:
    """Raise InvalidArgument if the daemon is rootless, and cannot apply one of the limits."""
    features = env.kernel.features()
    if features.is_rootless:
        from engine.rootless.core.limits import check_delegated  # noqa: PLC0415 - usually off

        check_delegated(host_config, features)


def resolve_cgroups_path(
    env: ContainersEnv, host_config: HostConfig, container_id: str, *, may_use_systemd: bool = True
) -> str:
    """Return the `cgroupsPath` of a container's OCI spec.

    Errors:  InvalidArgument; SliceNotActive: the container would escape the slice's limits.
    """
    check_rootless_limits(env, host_config)  # the daemon may have had more controllers at creation
    if not env.kernel.features().has_cgroups:
        return ""
    parent = host_config.CgroupParent or env.settings.current.cgroup_parent
    systemd = may_use_systemd and get_cgroup_driver(env, parent) == "systemd"
    path = cgroups_path(parent, container_id, systemd=systemd)
    if not systemd and is_slice(parent) and not env.kernel.is_slice_active(slice_path(parent)):
        raise SliceNotActive(parent)
    return path


def get_cgroup_driver(env: ContainersEnv, parent: str = "") -> str:
    """Return "systemd" or "cgroupfs" for a cgroup parent; by default, for the daemon's."""
    settings, features = env.settings.current, env.kernel.features()
    return choose_cgroup_driver(settings.cgroup_driver, parent or settings.cgroup_parent, features)


def with_cgroup_driver(
    env: ContainersEnv, runtime: RuntimeBinary, host_config: HostConfig
) -> RuntimeBinary:
    """Return the runtime for creating a container. Later commands find the driver in its state."""
    if get_cgroup_driver(env, host_config.CgroupParent) != "systemd":
        return runtime
    return RuntimeBinary(runtime.path, (*runtime.args, "--systemd-cgroup"))


def default_cgroupns_mode(env: ContainersEnv) -> str:
    """Return the configured mode; by default, private under cgroup v2 and host under v1."""
    if env.settings.current.default_cgroupns_mode:
        return env.settings.current.default_cgroupns_mode
    return "private" if env.kernel.features().cgroup_version == 2 else "host"
