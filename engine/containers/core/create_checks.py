"""Validate a container create request before any resources are allocated.

Limits and mounts are validated in `oci_limits` and `mount_points`. Error messages match Docker's.
"""

from __future__ import annotations

from engine.containers.core import restart
from engine.logs.core.log_options import check_log_config
from skep.api.behavior_changes.v0_5 import (
    ADDRESSES_WITHOUT_NETWORK,
    EXPOSED_PORTS_OF_JOINED_NETWORK,
)
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import InvalidArgument
from skep.api.signals import parse_signal
from skep.api.types.containers import ContainerConfig, ContainerCreateRequest, HostConfig
from skep.process.times import MILLISECOND_NS

_MAX_HOSTNAME_BYTES = 64  # sethostname(2)
_MIN_HEALTH_DURATION_NS = MILLISECOND_NS
# Bounded because every entry is parsed on the event loop.
_MAX_MOUNTS = 2000
_MAX_EXTRA_HOSTS = 10_000
_DEFAULT_MODES = ("", "default")


def network_mode(host_config: HostConfig) -> str:
    """Return the network mode, with "" and "default" replaced by "bridge"."""
    mode = host_config.NetworkMode
    return "bridge" if mode in _DEFAULT_MODES else mode


def joined_container(mode: str) -> str | None:
    """Return the container reference in a "container:<ref>" mode, or None for other modes."""
    kind, colon, ref = mode.partition(":")
    return ref if kind == "container" and colon else None


def check(config: ContainerConfig, host_config: HostConfig) -> None:
    """Reject contradictory options. Errors: InvalidArgument."""
    _check_entry_limits(host_config)
    _check_config(config)
    restart.check(host_config.RestartPolicy, auto_remove=host_config.AutoRemove)
    _check_network(config, host_config)
    _check_namespaces(config, host_config)
    if host_config.StorageOpt:
        raise InvalidArgument(
            "--storage-opt is supported only for overlay over xfs with 'pquota' mount option"
        )
    _check_links(host_config)
    if "" in (host_config.Annotations or {}):
        raise InvalidArgument(
            "invalid Annotations: the empty string is not permitted as an annotation key"
        )
    check_log_config(host_config.LogConfig)


def _check_entry_limits(host_config: HostConfig) -> None:
    mounts = (host_config.Binds, host_config.Mounts, host_config.Tmpfs)
    for noun, count, limit in (
        ("mounts", sum(len(entries or ()) for entries in mounts), _MAX_MOUNTS),
        ("extra hosts", len(host_config.ExtraHosts or ()), _MAX_EXTRA_HOSTS),
    ):
        if count > limit:
            raise InvalidArgument(f"{count} {noun} are too many: the limit is {limit}")


def check_userns_remap(host_config: HostConfig) -> None:
    """Reject options that are incompatible with user namespace remapping.

    Errors:  InvalidArgument.
    """
    if host_config.UsernsMode == "host":
        return
    if host_config.Privileged:
        raise InvalidArgument(
            "privileged mode is incompatible with user namespaces.  "
            "You must run the container in the host namespace when running privileged mode"
        )
    if host_config.NetworkMode == "host":
        raise InvalidArgument(
            "cannot share the host's network namespace when user namespaces are enabled"
        )
    if host_config.PidMode == "host":
        raise InvalidArgument(
            "cannot share the host PID namespace when user namespaces are enabled"
        )


def _check_config(config: ContainerConfig) -> None:
    if config.WorkingDir and not config.WorkingDir.startswith("/"):
        raise InvalidArgument(
            f"the working directory '{config.WorkingDir}' is invalid, "
            "it needs to be an absolute path"
        )
    for variable in config.Env or []:
        if not variable or variable.startswith("="):
            raise InvalidArgument(f"invalid environment variable: {variable}")
        if "\0" in variable:
            raise InvalidArgument("invalid environment variable: it contains a NUL character")
    if any("\0" in arg for arg in [*(config.Entrypoint or []), *(config.Cmd or [])]):
        raise InvalidArgument("invalid command: an argument contains a NUL character")
    if config.StopSignal:
        parse_signal(config.StopSignal)
    _check_hostname(config)
    _check_healthcheck(config)


def _check_hostname(config: ContainerConfig) -> None:
    """Reject hostnames that are invalid for the kernel or would corrupt /etc/hosts."""
    if len(config.Hostname.encode()) > _MAX_HOSTNAME_BYTES:
        raise InvalidArgument(
            f"invalid hostname: {config.Hostname}: it is longer than {_MAX_HOSTNAME_BYTES} bytes"
        )
    if any(character in config.Hostname + config.Domainname for character in "\0\n"):
        raise InvalidArgument("invalid hostname: it contains a NUL character or a line break")


def _check_healthcheck(config: ContainerConfig) -> None:
    healthcheck = config.Healthcheck
    if not healthcheck:
        return
    for name in ("Interval", "Timeout", "StartPeriod", "StartInterval"):
        value = getattr(healthcheck, name) or 0
        if value and value < _MIN_HEALTH_DURATION_NS:
            raise InvalidArgument(f"{name} in Healthcheck cannot be less than 1ms")
    if (healthcheck.Retries or 0) < 0:
        raise InvalidArgument("Retries in Healthcheck cannot be negative")


def _check_network(config: ContainerConfig, host_config: HostConfig) -> None:
    mode = network_mode(host_config)
    joined = joined_container(mode)
    if mode in {"container:", "container"}:
        raise InvalidArgument("Invalid network mode: invalid container format container:<name|id>")
    if joined is not None:
        if host_config.Dns:
            raise InvalidArgument("conflicting options: dns and the network mode")
        if host_config.ExtraHosts:
            raise InvalidArgument(
                "conflicting options: custom host-to-IP mapping and the network mode"
            )
        if host_config.PortBindings or host_config.PublishAllPorts:
            raise InvalidArgument(
                "conflicting options: port publishing and the container type network mode"
            )
        if config.Hostname:
            raise InvalidArgument("conflicting options: hostname and the network mode")


def check_unusable_network_options(
    request: ContainerCreateRequest, host_config: HostConfig, level: CompatibilityLevel
) -> list[str]:
    """Reject options that need a network of the container's own; below their level, warn.

    Only the request counts: the image's exposed ports are no conflict.
    Errors:  InvalidArgument.
    """
    mode = host_config.NetworkMode
    is_joined = joined_container(mode) is not None
    # Below the level, `list_ignored_options` warns of the address.
    refuses_addresses = not ADDRESSES_WITHOUT_NETWORK.is_disabled_at(level)
    if refuses_addresses and (is_joined or mode in {"host", "none"}) and _has_static_ip(request):
        raise InvalidArgument(
            f"invalid config for network {mode}: "
            "user specified IP address is supported on user defined networks only"
        )
    if not (is_joined and request.ExposedPorts):
        return []
    conflict = "conflicting options: port exposing and the container type network mode"
    if not EXPOSED_PORTS_OF_JOINED_NETWORK.is_disabled_at(level):
        raise InvalidArgument(conflict)
    return [
        f"{conflict}; the compatibility level {EXPOSED_PORTS_OF_JOINED_NETWORK.level} refuses this"
    ]


def _has_static_ip(request: ContainerCreateRequest) -> bool:
    endpoints = request.NetworkingConfig.EndpointsConfig if request.NetworkingConfig else None
    configs = (settings.IPAMConfig for settings in (endpoints or {}).values() if settings)
    return any(ipam.IPv4Address or ipam.IPv6Address for ipam in configs if ipam)


def _check_links(host_config: HostConfig) -> None:
    mode = host_config.NetworkMode
    if host_config.Links and (mode == "host" or joined_container(mode)):
        kind = "host type networking" if mode == "host" else "container type network"
        raise InvalidArgument(
            f"conflicting options: {kind} can't be used with links. "
            "This would result in undefined behavior"
        )


def _check_namespaces(config: ContainerConfig, host_config: HostConfig) -> None:
    if host_config.UTSMode not in {"", "host"}:
        raise InvalidArgument(f"invalid UTS mode: {host_config.UTSMode}")
    if host_config.UTSMode == "host" and config.Hostname:
        raise InvalidArgument("conflicting options: hostname and the UTS mode")
    pid_mode = host_config.PidMode
    if pid_mode not in {"", "host"} and not joined_container(pid_mode):
        raise InvalidArgument(f"invalid PID mode: {pid_mode}")
    ipc_mode = host_config.IpcMode
    if ipc_mode not in {"", "host", "none", "private", "shareable"} and not joined_container(
        ipc_mode
    ):
        raise InvalidArgument(f"invalid IPC mode: {ipc_mode}")
    if host_config.CgroupnsMode not in {"", "host", "private"}:
        raise InvalidArgument(f"invalid cgroup namespace mode: {host_config.CgroupnsMode}")
    if host_config.UsernsMode not in {"", "host"}:
        raise InvalidArgument(f"invalid USER mode: {host_config.UsernsMode}")
    if host_config.Isolation.lower() not in {"", "default"}:
        raise InvalidArgument(
            f"invalid isolation ({host_config.Isolation}): linux only supports 'default'"
        )
    if host_config.ShmSize < 0:
        raise InvalidArgument("SHM size can not be less than 0")
