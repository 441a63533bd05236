"""Parse the arguments of `docker plugin set`, and apply them to a configuration."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from engine.core.runtime.environment import merge_env
from engine.plugins.core.record import PluginRecord
from skep.api.errors import InvalidArgument
from skep.api.types.plugins import (
    PluginConfig,
    PluginDevice,
    PluginMount,
    PluginOption,
    PluginSettings,
)

_FIELDS: Final[dict[type, str]] = {PluginMount: "source", PluginDevice: "path"}


def parse_assignments(config: PluginConfig, assignments: Iterable[str]) -> dict[str, str]:
    """Parse `NAME[.FIELD]=VALUE` into a dict. Errors: InvalidArgument, which omits the values."""
    options = _index_options(config)
    values = {}
    for assignment in assignments:
        key, _, value = assignment.partition("=")
        name, _, field = (key, "", "") if key in options else key.rpartition(".")
        if name not in options:
            raise InvalidArgument(f'setting "{key}" not found in the plugin configuration')
        if not _is_settable(options[name]) or field not in {"", _get_field(options[name])}:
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
    """Return a plugin's options with the user's values."""
    config = record.config
    options = _index_options(config)

    def get_value(option: PluginOption, default: str | None) -> str | None:
        is_named = options.get(option.Name) is option
        return record.values.get(option.Name, default) if is_named else default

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


def _get_field(option: PluginOption) -> str:
    return _FIELDS.get(type(option), "value")


def _is_settable(option: PluginOption) -> bool:
    return _get_field(option) in option.Settable
