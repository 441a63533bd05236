"""Build a plugin's OCI runtime spec: a container's spec, plus the plugin's privileges."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from engine.plugins.core.config import resolve_settings
from engine.plugins.core.record import PluginPaths, PluginRecord
from engine.runtime.core.kernel_features import Device, KernelFeatures
from engine.runtime.core.oci_spec import HOST, Namespaces, SpecInput, build_spec
from engine.runtime.core.users import ProcessUser
from skep.api.errors import InvalidArgument
from skep.api.mount_targets import clean_target
from skep.api.types.containers import ContainerConfig, DeviceMapping, HostConfig
from skep.api.types.plugins import PluginMount

_SOCKET_DIRECTORY: Final = "/run/docker/plugins"
_NETWORK_FILES: Final = ("/etc/hosts", "/etc/resolv.conf")
# Run unconfined, as in Docker: the default container profiles would block volume plugins' mounts.
_UNCONFINED: Final = ("seccomp=unconfined", "apparmor=unconfined", "label=disable")


def build_plugin_spec(
    record: PluginRecord,
    paths: PluginPaths,
    *,
    features: KernelFeatures,
    devices: Mapping[str, Sequence[Device]],
    cgroups_path: str,
    hostname: str,
) -> dict[str, Any]:
    """Return the spec; `devices` maps host paths to device nodes. Errors: InvalidArgument."""
    config, settings = record.config, resolve_settings(record)
    command = [*config.Entrypoint, *settings.Args]
    if not command:
        raise InvalidArgument("it has neither an entrypoint nor arguments")
    inputs = SpecInput(
        container_id=record.id,
        config=ContainerConfig(Env=settings.Env, WorkingDir=clean_target(config.WorkDir)),
        host_config=HostConfig(
            CapAdd=config.Linux.Capabilities,
            DeviceCgroupRules=["a *:* rwm"] if config.Linux.AllowAllDevices else None,
            SecurityOpt=list(_UNCONFINED),
        ),
        path=command[0],
        args=command[1:],
        rootfs=str(paths.rootfs),
        user=ProcessUser(),
        hostname=hostname,
        features=features,
        namespaces=Namespaces(
            network=HOST if config.Network.Type == "host" else "",
            pid=HOST if config.PidHost else "",
            ipc=HOST if config.IpcHost else "",
            cgroup=HOST,
        ),
        cgroups_path=cgroups_path,
        own_network=False,
        devices=[
            (DeviceMapping(PathOnHost=path, PathInContainer=path, CgroupPermissions="rwm"), nodes)
            for path, nodes in devices.items()
        ],
    )
    spec = build_spec(inputs)
    _add_mounts(spec, [*_list_implicit_mounts(record, paths), *settings.Mounts])
    return spec


def _list_implicit_mounts(record: PluginRecord, paths: PluginPaths) -> list[PluginMount]:
    mounts = [_bind(paths.socket.parent, _SOCKET_DIRECTORY, "rprivate")]
    if record.config.PropagatedMount:
        mounts.append(_bind(paths.propagated_mount, record.config.PropagatedMount, "rshared"))
    if record.config.Network.Type:
        mounts += [_bind(Path(path), path, "ro", "rprivate") for path in _NETWORK_FILES]
    return mounts


def _bind(source: Path, destination: str, *options: str) -> PluginMount:
    return PluginMount(
        Source=str(source), Destination=destination, Type="bind", Options=["rbind", *options]
    )


def _add_mounts(spec: dict[str, Any], mounts: Sequence[PluginMount]) -> None:
    """Add mounts, parents first. A mount replaces the system mounts that it would cover."""
    added = sorted(map(_to_oci_mount, mounts), key=lambda mount: mount["destination"].count("/"))
    covered = tuple(f"{mount['destination']}/" for mount in added)
    kept = [mount for mount in spec["mounts"] if not f"{mount['destination']}/".startswith(covered)]
    spec["mounts"] = [*kept, *added]
    if any(option in {"shared", "rshared"} for mount in mounts for option in mount.Options):
        spec["linux"]["rootfsPropagation"] = "rshared"


def _to_oci_mount(mount: PluginMount) -> dict[str, Any]:
    """Convert a mount. A bind mount with an empty source is a placeholder, and becomes a tmpfs."""
    if mount.Source is None:
        raise InvalidArgument(
            f"the mount at {mount.Destination} has no source: set {mount.Name}.source"
        )
    destination, options = clean_target(mount.Destination), list(mount.Options)
    has_bind_option = not {"bind", "rbind"}.isdisjoint(options)
    if not mount.Source and (has_bind_option or mount.Type == "bind"):
        return {"destination": destination, "type": "tmpfs", "source": "tmpfs", "options": []}
    if mount.Type == "bind" and not has_bind_option:
        options.append("rbind")
    if not any(option.endswith(("shared", "slave", "private")) for option in options):
        # Default to rslave. Otherwise, if a plugin bind-mounts /run, the mount of its socket
        # directory would propagate to the host and hide the host's /run/docker/plugins.
        options.append("rslave")
    return {
        "destination": destination,
        "type": mount.Type,
        "source": mount.Source,
        "options": options,
    }
