"""The flags of `skep daemon`: Docker's names, each for one key of daemon.json."""

from __future__ import annotations

import argparse
from typing import Any

from msgspec.inspect import BoolType, IntType, StructType, UnionType, type_info

from agent.cli.daemon_help import HELP
from agent.core.docker_keys import UNSUPPORTED_KEYS
from agent.startup.options import DaemonOptions

# Keys with lists or maps: the flag that adds one element, and the element's form.
_REPEATED = {
    "hosts": ("host", "ADDRESS"),
    "labels": ("label", "KEY=VALUE"),
    "insecure-registries": ("insecure-registry", "HOST"),
    "registry-mirrors": ("registry-mirror", "URL"),
    "cdi-spec-dirs": ("cdi-spec-dir", "DIR"),
    "dns": ("dns", "IP"),
    "dns-opts": ("dns-opt", "OPTION"),
    "dns-search": ("dns-search", "DOMAIN"),
    "log-opts": ("log-opt", "KEY=VALUE"),
    "default-address-pools": ("default-address-pool", "base=CIDR,size=N"),
    "default-network-opts": ("default-network-opt", "DRIVER=KEY=VALUE"),
    "default-ulimits": ("default-ulimit", "NAME=SOFT[:HARD]"),
    "features": ("feature", "NAME[=BOOL]"),
    "runtimes": ("add-runtime", "NAME=PATH"),
    "node-generic-resources": ("node-generic-resource", "KIND=VALUE"),
}
_SHORT = {
    "hosts": "-H", "debug": "-D", "group": "-G", "log-level": "-l", "pidfile": "-p",
    "bridge": "-b", "storage-driver": "-s", "restart": "-r",
}  # fmt: skip
_PROXIES = ("http-proxy", "https-proxy", "no-proxy")
# No flags of their own: `proxies` has three, dockerd's flag has the older key's name, and what is
# said of the builder is too much for one.
FILE_ALONE = frozenset({"builder", "proxies", "host-gateway-ips"})


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add a flag for every key. dockerd's flags without an effect here are accepted, but hidden."""
    options = type_info(DaemonOptions)
    assert isinstance(options, StructType)
    for field in options.fields:
        key = field.encode_name
        if key in FILE_ALONE:
            continue
        names = [_SHORT[key]] if key in _SHORT else []
        settings: dict[str, Any] = {"dest": key, "default": argparse.SUPPRESS, "help": HELP[key]}
        kinds = field.type.types if isinstance(field.type, UnionType) else (field.type,)
        if key in _REPEATED:
            flag, shape = _REPEATED[key]
            settings |= {"action": "append", "metavar": shape}
        elif isinstance(kinds[0], BoolType):
            flag = key
            settings |= _SWITCH
        else:
            flag = key
            settings |= {"type": int if len(kinds) == 1 and isinstance(kinds[0], IntType) else str}
            settings["metavar"] = "N" if settings["type"] is int else "VALUE"
        parser.add_argument(*names, f"--{flag}", **settings)
    for key in _PROXIES:
        parser.add_argument(
            f"--{key}", dest=key, default=argparse.SUPPRESS, metavar="URL", help=HELP[key]
        )
    _add_foreign(parser)


def _add_foreign(parser: argparse.ArgumentParser) -> None:
    for key, foreign in UNSUPPORTED_KEYS.items():
        if not foreign.flag:
            continue
        names = [_SHORT[key]] if key in _SHORT else []
        settings: dict[str, Any] = _SWITCH if foreign.is_switch else {}
        if foreign.is_list:
            settings = {"action": "append"}
        parser.add_argument(
            *names,
            f"--{foreign.flag}",
            dest=key,
            default=argparse.SUPPRESS,
            help=argparse.SUPPRESS,
            **settings,
        )


def flags_as_keys(parsed: argparse.Namespace) -> dict[str, Any]:
    """Return the flags' values in the form of daemon.json.

    Errors:  ValueError with the flag's name.
    """
    given = {key: value for key, value in vars(parsed).items() if key in _KEYS}
    for key, shape in _SHAPES.items():
        if key in given:
            given[key] = shape(given[key])
    if proxies := {key: value for key, value in vars(parsed).items() if key in _PROXIES}:
        given["proxies"] = proxies
    return given


_KEYS = frozenset({*DaemonOptions.__struct_encode_fields__, *UNSUPPORTED_KEYS})


def _boolean(text: str) -> bool:
    match text.lower():
        case "true" | "1" | "t":
            return True
        case "false" | "0" | "f":
            return False
        case _:
            raise argparse.ArgumentTypeError(f"{text!r} is neither true nor false")


_SWITCH: dict[str, Any] = {"nargs": "?", "const": True, "type": _boolean, "metavar": "BOOL"}


def _pairs(flag: str, texts: list[str]) -> dict[str, str]:
    pairs = {}
    for text in texts:
        name, sign, value = text.partition("=")
        if not sign or not name:
            raise ValueError(f"--{flag}: {text!r} is not of the form {_shape(flag)}")
        pairs[name] = value
    return pairs


def _shape(flag: str) -> str:
    return next(shape for name, shape in _REPEATED.values() if name == flag)


def _log_options(texts: list[str]) -> dict[str, str]:
    return _pairs("log-opt", texts)


def _features(texts: list[str]) -> dict[str, bool]:
    pairs = (text.partition("=") for text in texts)
    return {name: _boolean(value or "true") for name, _, value in pairs}


def _network_options(texts: list[str]) -> dict[str, dict[str, str]]:
    found: dict[str, dict[str, str]] = {}
    for text in texts:
        for driver, option in _pairs("default-network-opt", [text]).items():
            found.setdefault(driver, {}).update(_pairs("default-network-opt", [option]))
    return found


def _runtimes(texts: list[str]) -> dict[str, Any]:
    return {name: {"path": path} for name, path in _pairs("add-runtime", texts).items()}


def _pools(texts: list[str]) -> list[dict[str, Any]]:
    pools: list[dict[str, Any]] = []
    for text in texts:
        pair = _pairs("default-address-pool", text.split(","))
        if pair.keys() != {"base", "size"} or not pair["size"].isdecimal():
            shape = _shape("default-address-pool")
            raise ValueError(f"--default-address-pool: {text!r} is not of the form {shape}")
        pools.append({"base": pair["base"], "size": int(pair["size"])})
    return pools


def _ulimits(texts: list[str]) -> dict[str, Any]:
    limits: dict[str, Any] = {}
    for name, value in _pairs("default-ulimit", texts).items():
        soft, _, hard = value.partition(":")
        try:
            limits[name] = {"Name": name, "Soft": int(soft), "Hard": int(hard or soft)}
        except ValueError as error:
            text = f"{name}={value}"
            shape = _shape("default-ulimit")
            raise ValueError(f"--default-ulimit: {text!r} is not of the form {shape}") from error
    return limits


_SHAPES = {
    "log-opts": _log_options,
    "runtimes": _runtimes,
    "features": _features,
    "default-network-opts": _network_options,
    "default-address-pools": _pools,
    "default-ulimits": _ulimits,
}
