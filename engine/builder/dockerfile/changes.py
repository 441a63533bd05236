"""Apply `docker commit --change` and `docker import --change` to an image's configuration.

Source:  the Dockerfile reference; `docker commit --change`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence

from msgspec.structs import replace

from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.healthcheck import parse_healthcheck
from engine.builder.dockerfile.image_config import (
    build_shell_command,
    get_variables,
    parse_ports,
    with_labels,
    with_ports,
    with_stop_signal,
    with_trigger,
    with_variables,
    with_volumes,
    with_workdir,
)
from engine.builder.dockerfile.parse_statement import check_trigger
from engine.builder.dockerfile.words import parse_json_array, parse_key_values
from skep.api.errors import InvalidArgument
from skep.api.types.containers import ContainerConfig

_CONTINUATION = re.compile(r"\\[ \t]*(?:\n|$)")


def apply_changes(config: ContainerConfig, changes: Sequence[str]) -> ContainerConfig:
    """Apply the instructions to a configuration, in order.

    Variables expand to the values that they had before the instruction.
    Errors:  InvalidArgument for an unknown or malformed instruction.
    """
    lines = [
        line.strip()
        for change in changes
        for line in _CONTINUATION.sub("", change).splitlines()
        if line.strip() and not line.lstrip().startswith("#")
    ]
    names = [line.split(None, 1)[0].upper() for line in lines]
    for name, line in zip(names, lines, strict=True):
        handler = _HANDLERS.get(name)
        if handler is None:
            raise InvalidArgument(f"{name[:64]} is not a valid change command")
        arguments = line[len(name) :].strip()
        if not arguments:
            raise InvalidArgument(f"{name} requires at least one argument")
        config = handler(config, arguments)
    if "ENTRYPOINT" in names and "CMD" not in names and config.Entrypoint:
        return replace(config, Cmd=None)  # a new ENTRYPOINT resets the inherited CMD
    return config


def _expand(config: ContainerConfig, text: str) -> str:
    """Expand the configuration's environment variables in a word. Errors: InvalidArgument."""
    return expand(text, get_variables(config))


def _parse_command(config: ContainerConfig, text: str) -> list[str]:
    """Return the argv of a command in exec (JSON) form or shell form."""
    args = parse_json_array(text)
    return build_shell_command(config, text) if args is None else args


def _apply_cmd(config: ContainerConfig, text: str) -> ContainerConfig:
    return replace(config, Cmd=_parse_command(config, text))


def _apply_entrypoint(config: ContainerConfig, text: str) -> ContainerConfig:
    return replace(config, Entrypoint=_parse_command(config, text) or None)


def _apply_env(config: ContainerConfig, text: str) -> ContainerConfig:
    return with_variables(config, _parse_pairs(config, "ENV", text))


def _apply_label(config: ContainerConfig, text: str) -> ContainerConfig:
    return with_labels(config, _parse_pairs(config, "LABEL", text))


def _apply_expose(config: ContainerConfig, text: str) -> ContainerConfig:
    return with_ports(config, parse_ports(_expand(config, text).split()))


def _apply_volume(config: ContainerConfig, text: str) -> ContainerConfig:
    words = parse_json_array(text)
    paths = [_expand(config, word) for word in (text.split() if words is None else words)]
    if not paths:
        raise InvalidArgument("VOLUME requires at least one argument")
    return with_volumes(config, paths)


def _apply_workdir(config: ContainerConfig, text: str) -> ContainerConfig:
    return with_workdir(config, _expand(config, text))


def _apply_user(config: ContainerConfig, text: str) -> ContainerConfig:
    return replace(config, User=_expand(config, text))


def _apply_stop_signal(config: ContainerConfig, text: str) -> ContainerConfig:
    return with_stop_signal(config, _expand(config, text))


def _apply_healthcheck(config: ContainerConfig, text: str) -> ContainerConfig:
    return replace(config, Healthcheck=parse_healthcheck(text))


def _apply_onbuild(config: ContainerConfig, text: str) -> ContainerConfig:
    check_trigger(text)
    return with_trigger(config, text)


def _apply_shell(config: ContainerConfig, text: str) -> ContainerConfig:
    args = parse_json_array(text)
    if not args:
        raise InvalidArgument("SHELL requires the arguments to be in JSON form")
    return replace(config, Shell=args)


def _parse_pairs(config: ContainerConfig, instruction: str, text: str) -> dict[str, str]:
    pairs, _ = parse_key_values(instruction, text)
    expanded = {_expand(config, key): _expand(config, value) for key, value in pairs}
    if "" in expanded:
        raise InvalidArgument(f"{instruction} names can not be blank")
    return expanded


_HANDLERS: dict[str, Callable[[ContainerConfig, str], ContainerConfig]] = {
    "CMD": _apply_cmd,
    "ENTRYPOINT": _apply_entrypoint,
    "ENV": _apply_env,
    "EXPOSE": _apply_expose,
    "HEALTHCHECK": _apply_healthcheck,
    "LABEL": _apply_label,
    "ONBUILD": _apply_onbuild,
    "SHELL": _apply_shell,
    "STOPSIGNAL": _apply_stop_signal,
    "USER": _apply_user,
    "VOLUME": _apply_volume,
    "WORKDIR": _apply_workdir,
}
