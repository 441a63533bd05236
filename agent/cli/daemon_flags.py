"""The flags of `skep daemon`. They have dockerd's names, and each sets one key of daemon.json."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from functools import partial
from typing import Any

from msgspec.inspect import BoolType, IntType, StructType, UnionType, type_info

from agent.cli.daemon_help import HELP
from agent.startup.core.docker_keys import UNSUPPORTED_KEYS
from agent.startup.options import DaemonOptions

# Maps each list or map key to the repeatable flag that adds an element, and the flag's metavar.
_REPEATABLE_FLAGS = {
    "hosts": ("host", "ADDRESS"),
    "labels": ("label", "KEY=VALUE"),
    "insecure-registries": ("insecure-registry", "HOST"),
    "registry-mirrors": ("registry-mirror", "URL"),
    "cdi-spec-dirs": ("cdi-spec-dir", "DIR"),
    "exec-opts": ("exec-opt", "KEY=VALUE"),
    "dns": ("dns", "IP"),
    "dns-opts": ("dns-opt", "OPTION"),
    "dns-search": ("dns-search", "DOMAIN"),
    "log-opts": ("log-opt", "KEY=VALUE"),
    "authorization-plugins": ("authorization-plugin", "NAME"),
    "audit-log-opts": ("audit-log-opt", "KEY=VALUE"),
    "default-address-pools": ("default-address-pool", "base=CIDR,size=N"),
    "default-network-opts": ("default-network-opt", "DRIVER=KEY=VALUE"),
    "default-ulimits": ("default-ulimit", "NAME=SOFT[:HARD]"),
    "features": ("feature", "NAME[=BOOL]"),
    "runtimes": ("add-runtime", "NAME=PATH"),
    "allow-service-privileges": ("allow-service-privilege", "NAME"),
    "node-generic-resources": ("node-generic-resource", "KIND=VALUE"),
}
_SHORT_FLAGS = {
    "hosts": "-H", "debug": "-D", "group": "-G", "log-level": "-l", "pidfile": "-p",
    "bridge": "-b", "storage-driver": "-s", "restart": "-r",
}  # fmt: skip
_PROXY_KEYS = ("http-proxy", "https-proxy", "no-proxy")
# Keys without a flag of the same name: some are too complex for a flag, `proxies` has three
# flags, and the flag for `host-gateway-ips` is named after the older key `host-gateway-ip`.
FILE_ONLY_KEYS = frozenset(
    {"auto-unlock", "builder", "image-gc", "kept-logs", "proxies", "host-gateway-ips"}
)


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add a flag for every key. dockerd flags that Skep does not support are parsed, but hidden."""
    options_type = type_info(DaemonOptions)
    assert isinstance(options_type, StructType)
    for field in options_type.fields:
        key = field.encode_name
        if key in FILE_ONLY_KEYS:
            continue
        names = [_SHORT_FLAGS[key]] if key in _SHORT_FLAGS else []
        kwargs: dict[str, Any] = {"dest": key, "default": argparse.SUPPRESS, "help": HELP[key]}
        field_types = field.type.types if isinstance(field.type, UnionType) else (field.type,)
        if key in _REPEATABLE_FLAGS:
            flag, metavar = _REPEATABLE_FLAGS[key]
            kwargs |= {"action": "append", "metavar": metavar}
        elif isinstance(field_types[0], BoolType):
            flag = key
            kwargs |= _BOOLEAN_FLAG
        else:
            flag = key
            is_integer = isinstance(field.type, IntType)
            kwargs |= {"type": int, "metavar": "N"} if is_integer else {"metavar": "VALUE"}
        parser.add_argument(*names, f"--{flag}", **kwargs)
    for key in _PROXY_KEYS:
        parser.add_argument(
            f"--{key}", dest=key, default=argparse.SUPPRESS, metavar="URL", help=HELP[key]
        )
    _add_unsupported_flags(parser)


def _add_unsupported_flags(parser: argparse.ArgumentParser) -> None:
    for key, unsupported in UNSUPPORTED_KEYS.items():
        if not unsupported.flag:
            continue
        names = [_SHORT_FLAGS[key]] if key in _SHORT_FLAGS else []
        kwargs: dict[str, Any] = _BOOLEAN_FLAG if unsupported.is_boolean else {}
        if unsupported.is_list:
            kwargs = {"action": "append"}
        parser.add_argument(
            *names,
            f"--{unsupported.flag}",
            dest=key,
            default=argparse.SUPPRESS,
            help=argparse.SUPPRESS,
            **kwargs,
        )


def flags_to_config(parsed: argparse.Namespace) -> dict[str, Any]:
    """Convert the parsed flags to a dictionary with the keys and values of daemon.json.

    Errors:  ValueError with the flag's name.
    """
    options = {key: value for key, value in vars(parsed).items() if key in _KEYS}
    for key, parse in _PARSERS.items():
        if key in options:
            options[key] = parse(options[key])
    if proxies := {key: value for key, value in vars(parsed).items() if key in _PROXY_KEYS}:
        options["proxies"] = proxies
    return options


_KEYS = frozenset({*DaemonOptions.__struct_encode_fields__, *UNSUPPORTED_KEYS})


def _parse_boolean(text: str) -> bool:
    match text.lower():
        case "true" | "1" | "t":
            return True
        case "false" | "0" | "f":
            return False
        case _:
            raise argparse.ArgumentTypeError(f"{text!r} is neither true nor false")


_BOOLEAN_FLAG: dict[str, Any] = {
    "nargs": "?",
    "const": True,
    "type": _parse_boolean,
    "metavar": "BOOL",
}


def _parse_pairs(flag: str, values: list[str]) -> dict[str, str]:
    pairs = {}
    for text in values:
        name, separator, value = text.partition("=")
        if not separator or not name:
            raise ValueError(f"--{flag}: {text!r} is not of the form {_get_metavar(flag)}")
        pairs[name] = value
    return pairs


def _get_metavar(flag: str) -> str:
    return next(metavar for name, metavar in _REPEATABLE_FLAGS.values() if name == flag)


def _parse_features(values: list[str]) -> dict[str, bool]:
    pairs = (text.partition("=") for text in values)
    return {name: _parse_boolean(value or "true") for name, _, value in pairs}


def _parse_network_options(values: list[str]) -> dict[str, dict[str, str]]:
    options: dict[str, dict[str, str]] = {}
    for text in values:
        for driver, option in _parse_pairs("default-network-opt", [text]).items():
            options.setdefault(driver, {}).update(_parse_pairs("default-network-opt", [option]))
    return options


def _parse_runtimes(values: list[str]) -> dict[str, Any]:
    return {name: {"path": path} for name, path in _parse_pairs("add-runtime", values).items()}


def _parse_pools(values: list[str]) -> list[dict[str, Any]]:
    pools: list[dict[str, Any]] = []
    for text in values:
        fields = _parse_pairs("default-address-pool", text.split(","))
        if fields.keys() != {"base", "size"} or not fields["size"].isdecimal():
            metavar = _get_metavar("default-address-pool")
            raise ValueError(f"--default-address-pool: {text!r} is not of the form {metavar}")
        pools.append({"base": fields["base"], "size": int(fields["size"])})
    return pools


def _parse_ulimits(values: list[str]) -> dict[str, Any]:
    limits: dict[str, Any] = {}
    for name, value in _parse_pairs("default-ulimit", values).items():
        soft, _, hard = value.partition(":")
        try:
            limits[name] = {"Name": name, "Soft": int(soft), "Hard": int(hard or soft)}
        except ValueError as error:
            text = f"{name}={value}"
            metavar = _get_metavar("default-ulimit")
            raise ValueError(f"--default-ulimit: {text!r} is not of the form {metavar}") from error
    return limits


_PARSERS: dict[str, Callable[[list[str]], object]] = {
    "log-opts": partial(_parse_pairs, "log-opt"),
    "audit-log-opts": partial(_parse_pairs, "audit-log-opt"),
    "runtimes": _parse_runtimes,
    "features": _parse_features,
    "default-network-opts": _parse_network_options,
    "default-address-pools": _parse_pools,
    "default-ulimits": _parse_ulimits,
}
