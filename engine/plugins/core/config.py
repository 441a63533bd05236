"""Validate a plugin's config.json, and derive the privileges that it needs."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from engine.core.runtime import capabilities
from skep.api.errors import InvalidArgument
from skep.api.mount_targets import clean_target
from skep.api.types.plugins import PluginConfig, PluginPrivilege

CONFIG_MEDIA_TYPE: Final = "application/vnd.docker.plugin.v1+json"
MAX_CONFIG_BYTES: Final = 1 << 20

_TYPE: Final = re.compile(r"[^/]+\.[^./]+/.+")
_SOCKET: Final = re.compile(r"[^/\0]*[^/\0.]")


def check_config(config: PluginConfig) -> None:
    """Reject a plugin configuration that can never run. Errors: InvalidArgument."""
    if problem := next(_iter_problems(config), ""):
        raise InvalidArgument(f"invalid plugin configuration: {problem}")
    capabilities.normalize(config.Linux.Capabilities, "linux.capabilities")


def _iter_problems(config: PluginConfig) -> Iterator[str]:
    if not _SOCKET.fullmatch(config.Interface.Socket):
        yield "interface.socket must be the name of a file in /run/docker/plugins"
    for kind in config.Interface.Types:
        if not _TYPE.fullmatch(kind):
            yield f"the type {kind!r} is not of the form docker.volumedriver/1.0"
    if not (config.Entrypoint or config.Args.Value or config.Args.Settable):
        yield "entrypoint is empty"
    if config.PropagatedMount and clean_target(config.PropagatedMount) == "/":
        yield "propagatedMount cannot be /"
    if any(clean_target(mount.Destination) == "/" for mount in config.Mounts):
        yield "each mount needs a destination other than /"


def list_privileges(config: PluginConfig) -> list[PluginPrivilege]:
    """Return the privileges to show before an installation, with Docker's names and values."""
    network, linux = config.Network.Type, config.Linux
    privileges = [
        PluginPrivilege(
            "network", "use this network", [] if network in {"", "null", "bridge"} else [network]
        ),
        _describe_flag("host ipc namespace", "share the host's IPC objects", config.IpcHost),
        _describe_flag("host pid namespace", "see the host's processes", config.PidHost),
        *(
            PluginPrivilege("mount", "mount this path of the host", [mount.Source])
            for mount in config.Mounts
            if mount.Source is not None
        ),
        *(
            PluginPrivilege("device", "use this device of the host", [device.Path])
            for device in linux.Devices
            if device.Path is not None
        ),
        _describe_flag("allow-all-devices", "use every device of the host", linux.AllowAllDevices),
        PluginPrivilege("capabilities", "have these capabilities too", linux.Capabilities),
    ]
    return [privilege for privilege in privileges if privilege.Value]


def _describe_flag(name: str, description: str, is_set: bool) -> PluginPrivilege:
    return PluginPrivilege(name, description, ["true"] if is_set else [])


def check_privileges(config: PluginConfig, granted: Sequence[PluginPrivilege]) -> None:
    """Reject a plugin that needs more than the user has granted. Errors: InvalidArgument."""
    grants = {(privilege.Name, value) for privilege in granted for value in privilege.Value}
    missing = [
        f"{privilege.Name} [{value}]"
        for privilege in list_privileges(config)
        for value in privilege.Value
        if (privilege.Name, value) not in grants
    ]
    if missing:
        raise InvalidArgument(f"incorrect privileges: the plugin also needs {', '.join(missing)}")
