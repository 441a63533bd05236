"""Format the reference page of the daemon's options, with the defaults of an empty daemon.json."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from msgspec.inspect import BoolType, Field, StructType, UnionType, type_info

from agent.cli.daemon_command import COMMAND
from agent.cli.daemon_help import HELP
from agent.startup.config import DEFAULT_HOST, RELOADABLE, DaemonConfig, build_config
from agent.startup.core.docker_keys import UNSUPPORTED_KEYS, UnsupportedKey, format_value
from agent.startup.engine_settings import get_setting_name
from agent.startup.options import DaemonOptions, ProxyOptions
from reference.markdown import format_table
from skep.client.command_line import CommandParser
from skep.client.command_table import ENTRIES
from skep.client.help_layout import format_term

_INTRODUCTION = """\
# Daemon options

Every key of `/etc/skep/daemon.json`, with its flag of `skep daemon`.
[Configuration](configuration.md) explains the file, and the values that need more than a line.

A key marked ↻ is read again on SIGHUP. A list or a map has a flag that can be repeated.

## Keys
"""
_UNSUPPORTED_INTRODUCTION = """\
## Docker's other keys

Skep does not use these keys. At each start, the log names the ignored ones.
"""
# Defaults that are not one plain value of the configuration: they are resolved where they are used.
_DEFAULT_NOTES: Mapping[str, str] = {
    "bip": "from the first free pool",
    "builder": "see [the build cache](configuration.md#the-build-cache)",
    "default-address-pools": "172.17.0.0/16 to 172.31.0.0/16, and 192.168.0.0/16",
    "default-cgroupns-mode": "`private` on cgroup v2, `host` on cgroup v1",
    "default-gateway": "the host",
    "default-gateway-v6": "the host",
    "dns": "the host's",
    "dns-opts": "the host's",
    "dns-search": "the host's",
    "docker-paths": "`false`; `true` with `SKEP_DOCKER_PATHS=1`",
    "exec-opts": "systemd on cgroup v2",
    "fixed-cidr-v6": "a free subnet",
    "group": "`docker`",
    "host-gateway-ips": "the host on the container's network",
    "hosts": f"`{DEFAULT_HOST}`",
    "image-gc": "see [image cleanup](image-cleanup.md)",
    "insecure-registries": "`127.0.0.0/8`, `::1/128`",
    "ip": "all addresses",
    "json-log-files": "as `docker-paths`",
    "kept-logs": "see [logging](logging.md)",
    "proxies": "the environment's",
    "seccomp-profile": "`builtin`",
    "tlsverify": "`true` with TLS",
}


def format_page() -> str:
    """Return the page."""
    options_type = type_info(DaemonOptions)
    assert isinstance(options_type, StructType)
    config, flags = build_config({}), _list_flags()
    fields = sorted(options_type.fields, key=lambda field: field.encode_name)
    rows = [_format_row(field, flags.get(field.encode_name, ""), config) for field in fields]
    others = [(f"`{name}`", _describe(key)) for name, key in sorted(UNSUPPORTED_KEYS.items())]
    parts = [_INTRODUCTION, format_table(("key", "flag", "default", "meaning"), rows)]
    parts += [_UNSUPPORTED_INTRODUCTION, format_table(("key", "what happens"), others)]
    return "\n".join(parts)


def _list_flags() -> dict[str, str]:
    """Return each key's flags. The parser names a flag's destination after its key."""
    flags = {
        action.dest: f"`{format_term(action).strip().removesuffix(' BOOL')}`"
        for action in CommandParser(ENTRIES["daemon"], COMMAND).arguments
    }
    proxy_flags = [flags[key] for key in ProxyOptions.__struct_encode_fields__]
    return {**flags, "proxies": ", ".join(proxy_flags)}


def _format_row(field: Field, flag: str, config: DaemonConfig) -> list[str]:
    key = field.encode_name
    mark = " ↻" if get_setting_name(field.name) in RELOADABLE else ""
    return [
        f"`{key}`{mark}",
        flag,
        _DEFAULT_NOTES.get(key) or _format_default(field, config),
        HELP[key],
    ]


def _format_default(field: Field, config: DaemonConfig) -> str:
    name = get_setting_name(field.name)
    value = getattr(config.settings, name, getattr(config, name, None))
    field_type = field.type.types[0] if isinstance(field.type, UnionType) else field.type
    if isinstance(field_type, BoolType):
        return "`true`" if value else "`false`"
    if isinstance(value, int) and name.endswith("_size"):
        return f"`{value >> 20}m`"
    if isinstance(value, tuple | Mapping):
        return ", ".join(f"`{item}`" for item in value)
    return f"`{value}`" if value and isinstance(value, str | int | Path) else ""


def _describe(key: UnsupportedKey) -> str:
    if key.accepted_values is None:
        return f"ignored: {key.explanation}"
    texts = dict.fromkeys(format_value(value) for value in key.accepted_values if value != "")
    values = ", ".join(f"`{text}`" for text in texts)
    if not values:
        return f"refused: {key.rejection_reason}"
    accepted = f"{values} accepted" + (f": {key.explanation}" if key.explanation else "")
    return f"{accepted}; else refused: {key.rejection_reason}"
