"""Warn about container options that have no effect, in general or in the chosen namespace modes.

Docker accepts these options too, so rejecting them would break clients that send them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from engine.containers.core.create_checks import joined_container
from engine.networks.core.network_options import ENDPOINT_OPTIONS
from skep.api.types.containers import ContainerCreateRequest, HostConfig
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings

_MAX_NAME_LENGTH = 100
_MAX_WARNINGS = 20


def list_ignored_options(
    request: ContainerCreateRequest, host_config: HostConfig, default_shm_bytes: int
) -> list[str]:
    """Return a warning for each ignored option. `host_config` includes the daemon's defaults."""
    ipc_mode = host_config.IpcMode
    has_own_shm = ipc_mode in {"private", "shareable"}
    checks: list[tuple[str, object, str]] = [
        ("KernelMemory", host_config.KernelMemory, "Linux has deprecated this limit"),
        ("KernelMemoryTCP", host_config.KernelMemoryTCP, "Linux has deprecated this limit"),
        ("CpuCount", host_config.CpuCount, "it is for Windows; use --cpus"),
        ("Cgroup", host_config.Cgroup, "containers cannot share a cgroup; use --cgroup-parent"),
        (
            "DeviceRequests.Options",
            any(device.Options for device in host_config.DeviceRequests or ()),
            "CDI devices have no options",
        ),
        (
            "ShmSize",
            not has_own_shm and host_config.ShmSize != default_shm_bytes,
            f"a container has no /dev/shm of its own in the IPC mode {ipc_mode.partition(':')[0]}",
        ),
        (
            "Domainname",
            request.Domainname and host_config.UTSMode == "host" == host_config.NetworkMode,
            "the container has the host's names",
        ),
    ]
    if host_config.Privileged:
        checks += [
            (name, getattr(host_config, name), "the container is privileged")
            for name in ("CapDrop", "DeviceCgroupRules")
        ]
    checks += _iter_network_checks(request, host_config)
    warnings = [_format_warning(name, reason) for name, value, reason in checks if value]
    return list(dict.fromkeys(warnings))


def list_ignored_endpoint_options(
    network: str, driver: str, settings: EndpointSettings, *, is_default_bridge: bool
) -> list[str]:
    """Return a warning for each setting that a built-in network driver does not apply."""
    unknown_options = sorted((settings.DriverOpts or {}).keys() - ENDPOINT_OPTIONS)[:_MAX_WARNINGS]
    checks: list[tuple[str, object, str]] = [
        ("MacAddress", driver == "ipvlan" and settings.MacAddress, "ipvlan uses the parent's"),
        ("Links", is_default_bridge and settings.Links, "the default bridge has no DNS"),
        *(
            (f"DriverOpts {name[:_MAX_NAME_LENGTH]}", True, f"the driver {driver} lacks it")
            for name in unknown_options
        ),
    ]
    return [
        _format_warning(f"{name} on the network {network}", reason)
        for name, value, reason in checks
        if value
    ]


def _iter_network_checks(
    request: ContainerCreateRequest, host_config: HostConfig
) -> Iterator[tuple[str, object, str]]:
    mode = host_config.NetworkMode
    is_container_mode = joined_container(mode) is not None
    networking = request.NetworkingConfig
    endpoints = (networking.EndpointsConfig if networking else None) or {}
    if mode != "bridge":
        yield "HostConfig.Links", host_config.Links, "it is for the default bridge only"
    if is_container_mode or mode in {"host", "none"}:
        reason = f"the network mode is {mode.partition(':')[0]}"
    elif request.NetworkDisabled:
        reason = "networking is disabled"
    else:
        return
    requested_mode = (request.HostConfig or host_config).NetworkMode
    values = {
        "MacAddress": request.MacAddress,
        "PublishAllPorts": mode != "none" and host_config.PublishAllPorts,
        "DnsOptions": is_container_mode and host_config.DnsOptions,
        "DnsSearch": is_container_mode and host_config.DnsSearch,
        "EndpointsConfig": is_container_mode and endpoints.keys() - {requested_mode, "default"},
        "NetworkDisabled": (is_container_mode or mode == "host") and request.NetworkDisabled,
    }
    for name, value in (*values.items(), *_iter_endpoint_settings(endpoints)):
        yield name, value, reason


def _iter_endpoint_settings(
    endpoints: Mapping[str, EndpointSettings | None],
) -> Iterator[tuple[str, object]]:
    for settings in filter(None, endpoints.values()):
        ipam = settings.IPAMConfig or EndpointIPAMConfig()
        for name in ipam.__struct_fields__:
            yield name, getattr(ipam, name)
        for name in ("Links", "Aliases", "MacAddress", "DriverOpts", "GwPriority"):
            yield name, getattr(settings, name)


def _format_warning(name: str, reason: str) -> str:
    return f"{name} is ignored: {reason}"
