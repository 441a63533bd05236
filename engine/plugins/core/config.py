"""A plugin's configuration: validate config.json, derive its privileges, and apply settings."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from engine.plugins.core.record import PluginRecord
from engine.runtime.core import capabilities
from engine.runtime.core.environment import merge_env
from skep.api.errors import InvalidArgument
from skep.api.mount_targets import clean_target
from skep.api.types.plugins import (
    PluginConfig,
    PluginDevice,
    PluginMount,
    PluginOption,
    PluginPrivilege,
    PluginSettings,
)

CONFIG_MEDIA_TYPE: Final = "application/vnd.docker.plugin.v1+json"
MAX_CONFIG_BYTES: Final = 1 << 20

_INTERFACE_TYPE: Final = re.compile(r"[^/]+\.[^./]+/.+")
_SOCKET_NAME: Final = re.compile(r"[^/\0]*[^/\0.]")

_SETTABLE_FIELDS: Final[dict[type, str]] = {PluginMount: "source", PluginDevice: "path"}


def check_config(config: PluginConfig) -> None:
    """Reject a plugin configuration that can never run. Errors: InvalidArgument."""
    if problem := next(_iter_problems(config), ""):
        raise InvalidArgument(f"invalid plugin configuration: {problem}")
    capabilities.normalize(config.Linux.Capabilities, "linux.capabilities")


def _iter_problems(config: PluginConfig) -> Iterator[str]:
    if not _SOCKET_NAME.fullmatch(config.Interface.Socket):
        yield "interface.socket must be the name of a file in /run/docker/plugins"
    for kind in config.Interface.Types:
        if not _INTERFACE_TYPE.fullmatch(kind):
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
        _build_flag_privilege("host ipc namespace", "share the host's IPC objects", config.IpcHost),
        _build_flag_privilege("host pid namespace", "see the host's processes", config.PidHost),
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
        _build_flag_privilege(
            "allow-all-devices", "use every device of the host", linux.AllowAllDevices
        ),
        PluginPrivilege("capabilities", "have these capabilities too", linux.Capabilities),
    ]
    return [privilege for privilege in privileges if privilege.Value]


def _build_flag_privilege(name: str, description: str, is_set: bool) -> PluginPrivilege:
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


def parse_assignments(config: PluginConfig, assignments: Iterable[str]) -> dict[str, str]:
    """Parse `NAME[.FIELD]=VALUE` into a dict. Errors: InvalidArgument (never quotes a value)."""
    options = _index_options(config)
    values = {}
    for assignment in assignments:
        key, _, value = assignment.partition("=")
        name, _, field = (key, "", "") if key in options else key.rpartition(".")
        if name not in options:
            raise InvalidArgument(f'setting "{key}" not found in the plugin configuration')
        if not _is_settable(options[name]) or field not in {"", _get_settable_field(options[name])}:
            raise InvalidArgument(f'"{key}" is not settable')
        if "\0" in value:
            raise InvalidArgument(f'the value of "{key}" has a NUL byte')
        values[name] = value
    return values


def carry_over_values(
    values: Mapping[str, str], old: PluginConfig, new: PluginConfig
) -> dict[str, str]:
    """Return the values whose options are still settable and of the same kind after an upgrade."""
    before, after = _index_options(old), _index_options(new)
    return {
        name: value
        for name, value in values.items()
        if type(after.get(name)) is type(before[name]) and _is_settable(after[name])
    }


def resolve_settings(record: PluginRecord) -> PluginSettings:
    """Return a plugin's effective settings: its defaults, overridden by the user's values."""
    config = record.config
    options = _index_options(config)

    def get_value(option: PluginOption, default: str | None) -> str | None:
        is_indexed = options.get(option.Name) is option
        return record.values.get(option.Name, default) if is_indexed else default

    variables = {variable.Name: get_value(variable, variable.Value) for variable in config.Env}
    pairs = [f"{name}={value}" for name, value in variables.items() if value is not None]
    args = get_value(config.Args, None)
    return PluginSettings(
        Mounts=[replace(mount, Source=get_value(mount, mount.Source)) for mount in config.Mounts],
        Env=merge_env(pairs, record.variables),
        Args=config.Args.Value if args is None else args.split(),
        Devices=[
            replace(device, Path=get_value(device, device.Path)) for device in config.Linux.Devices
        ],
    )


def _index_options(config: PluginConfig) -> dict[str, PluginOption]:
    """Return the options by name. If a name is duplicated, the first option wins."""
    options = [*config.Env, *config.Mounts, *config.Linux.Devices, config.Args]
    return {option.Name: option for option in reversed(options) if option.Name}


def _get_settable_field(option: PluginOption) -> str:
    return _SETTABLE_FIELDS.get(type(option), "value")


def _is_settable(option: PluginOption) -> bool:
    return _get_settable_field(option) in option.Settable
