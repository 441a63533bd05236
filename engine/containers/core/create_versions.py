"""Differences between API versions in requests to create a container.

Source:  the version history of the Engine API.
"""

from __future__ import annotations

from msgspec import UNSET
from msgspec.structs import replace

from engine.containers.core.create_checks import joined_container, network_mode
from skep.api.errors import InvalidArgument
from skep.api.newer_fields import without_newer_fields
from skep.api.types.containers import ContainerCreateRequest, HostConfig, Mount
from skep.api.types.networks import PortBinding
from skep.api.versions import Version, format_version

# The API version that introduced each behaviour.
PLATFORM_SINCE = (1, 41)
RECURSIVE_READ_ONLY_SINCE = (1, 44)
_PRIVATE_IPC_SINCE = (1, 40)
_STRICT_MOUNTS_SINCE = (1, 42)
_CONSOLE_SIZE_SINCE = (1, 42)
_MULTIPLE_ENDPOINTS_SINCE = (1, 44)
_SUBPATH_SINCE = (1, 45)
_IMAGE_MOUNTS_SINCE = (1, 48)
_VOLUME_DRIVER_WARNING_SINCE = (1, 48)
_EMPTY_BINDINGS_WARNING_SINCE = (1, 52)
_FIELDS_ADDED_IN = {
    "HostConfig.AutoRemove": (1, 25),
    "HostConfig.Mounts.BindOptions.NonRecursive": (1, 40),
    "HostConfig.Mounts.BindOptions.CreateMountpoint": (1, 42),
    "HostConfig.Annotations": (1, 43),
    "Healthcheck.StartInterval": (1, 44),
    "NetworkingConfig.EndpointsConfig.MacAddress": (1, 44),
    "NetworkingConfig.EndpointsConfig.GwPriority": (1, 48),
}


def upgrade_request(
    request: ContainerCreateRequest, version: Version
) -> tuple[ContainerCreateRequest, list[str]]:
    """Convert a request from an older API version to the current one; also return warnings.

    Errors:  InvalidArgument for newer features that cannot be ignored safely.
    """
    _check_endpoints(request, version)
    request, warnings = without_newer_fields(request, version, _FIELDS_ADDED_IN)
    host_config = request.HostConfig or HostConfig()
    if version < _PRIVATE_IPC_SINCE:
        host_config = replace(host_config, IpcMode=host_config.IpcMode or "shareable")
    if version < _CONSOLE_SIZE_SINCE:
        host_config = replace(host_config, ConsoleSize=HostConfig().ConsoleSize)
    if version < _STRICT_MOUNTS_SINCE and host_config.Mounts:
        host_config = replace(
            host_config, Mounts=[_without_mismatched_options(mount) for mount in host_config.Mounts]
        )
    for mount in host_config.Mounts or []:
        _check_mount(mount, version)
    host_config, binding_warnings = _fill_empty_bindings(host_config, version)
    warnings += [*_deprecation_warnings(request, host_config, version), *binding_warnings]
    return replace(request, HostConfig=host_config), warnings


def _check_endpoints(request: ContainerCreateRequest, version: Version) -> None:
    networking, host_config = request.NetworkingConfig, request.HostConfig or HostConfig()
    endpoints = (networking.EndpointsConfig if networking else None) or {}
    mode = network_mode(host_config)
    if version >= _MULTIPLE_ENDPOINTS_SINCE:
        primary = endpoints.get(mode)
        mac_addresses = {request.MacAddress or "", primary.MacAddress if primary else ""} - {""}
        if len({address.lower() for address in mac_addresses}) > 1:
            raise InvalidArgument(
                "the container-wide MAC address must match the endpoint-specific MAC address for "
                "the main network, or be left empty"
            )
    elif len(endpoints) > 1:
        raise InvalidArgument(
            f"Container cannot be created with multiple network endpoints: {', '.join(endpoints)}"
        )
    elif request.MacAddress and (mode in {"host", "none"} or joined_container(mode)):
        raise InvalidArgument("conflicting options: mac-address and the network mode")


def _check_mount(mount: Mount, version: Version) -> None:
    bind, volume = mount.BindOptions, mount.VolumeOptions
    for is_used, feature, since in (
        (
            bind and bind.ReadOnlyForceRecursive,
            "BindOptions.ReadOnlyForceRecursive",
            RECURSIVE_READ_ONLY_SINCE,
        ),
        (volume and volume.Subpath, "VolumeOptions.Subpath", _SUBPATH_SINCE),
        (mount.Type == "image", 'Mount type "Image"', _IMAGE_MOUNTS_SINCE),
    ):
        if is_used and version < since:
            raise InvalidArgument(f"{feature} needs API v{format_version(since)} or newer")


def _deprecation_warnings(
    request: ContainerCreateRequest, host_config: HostConfig, version: Version
) -> list[str]:
    warnings = []
    if request.MacAddress and version >= _MULTIPLE_ENDPOINTS_SINCE:
        warnings.append(
            "The container-wide MacAddress field is now deprecated. "
            "It should be specified in EndpointsConfig instead."
        )
    if (
        version >= _VOLUME_DRIVER_WARNING_SINCE
        and host_config.VolumeDriver
        and any(map(_is_volume_without_driver, host_config.Mounts or []))
    ):
        warnings.append(
            "WARNING: the container-wide volume-driver configuration is ignored for volumes "
            "specified via 'mount'. Use '--mount type=volume,volume-driver=...' instead"
        )
    return warnings


def _is_volume_without_driver(mount: Mount) -> bool:
    driver = mount.VolumeOptions.DriverConfig if mount.VolumeOptions else None
    return mount.Type == "volume" and not (driver and driver.Name)


def _without_mismatched_options(mount: Mount) -> Mount:
    """Drop the options of other mount types, which older API versions ignored."""
    return replace(
        mount,
        BindOptions=mount.BindOptions if mount.Type == "bind" else UNSET,
        VolumeOptions=mount.VolumeOptions if mount.Type == "volume" else UNSET,
        TmpfsOptions=mount.TmpfsOptions if mount.Type == "tmpfs" else UNSET,
    )


def _fill_empty_bindings(host_config: HostConfig, version: Version) -> tuple[HostConfig, list[str]]:
    """Replace each empty list of port bindings with a binding to any free host port."""
    bindings = host_config.PortBindings or {}
    empty = sorted(port for port, requested in bindings.items() if not requested)
    if not empty:
        return host_config, []
    filled = {port: requested or [PortBinding()] for port, requested in bindings.items()}
    warnings = []
    if version >= _EMPTY_BINDINGS_WARNING_SINCE:
        warnings.append(
            "Following container port(s) have an empty list of port-bindings: "
            f"{', '.join(empty)}. Such bindings will be discarded in a future version."
        )
    return replace(host_config, PortBindings=filled), warnings
