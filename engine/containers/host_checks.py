"""Validate a `HostConfig` against the host's features before a container is created."""

from __future__ import annotations

from msgspec.structs import replace

from engine.containers.cgroups import check_rootless_limits, resolve_cgroups_path
from engine.containers.core.create_checks import check_userns_remap
from engine.containers.core.etc_files import check_etc_entries
from engine.containers.env import ContainersEnv
from engine.networks.core.bindings import parse_port_requests
from engine.runtime.core import capabilities
from engine.runtime.core.oci_limits import check_limits
from engine.runtime.core.oci_security import (
    masked_paths,
    parse_security_options,
    profile_warnings,
    readonly_paths,
)
from skep.api.types.containers import HostConfig


def check_host_config(env: ContainersEnv, host_config: HostConfig) -> tuple[HostConfig, list[str]]:
    """Fill in the effective limits and masked paths; return the host config and any warnings.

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
