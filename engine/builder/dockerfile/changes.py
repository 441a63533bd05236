"""Dockerfile instructions that change an image's configuration: `-c` of commit and import.

Source:  the Dockerfile reference; `docker commit --change`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence

from msgspec.structs import replace

from api.errors import InvalidArgument
from api.types.containers import ContainerConfig
from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.healthcheck import read_health
from engine.builder.dockerfile.image_config import (
    in_shell,
    read_ports,
    variables_of,
    with_directory,
    with_labels,
    with_ports,
    with_stop_signal,
    with_trigger,
    with_variables,
    with_volumes,
)
from engine.builder.dockerfile.words import json_words, key_values

_CONTINUED = re.compile(r"\\[ \t]*(?:\n|$)")


def apply_changes(config: ContainerConfig, changes: Sequence[str]) -> ContainerConfig:
    """Return the configuration after the instructions, in order.

    Variables have the values from before the instruction.
    Errors:  InvalidArgument for an unknown or malformed instruction.
    """
    lines = [
        line.strip()
        for change in changes
        for line in _CONTINUED.sub("", change).splitlines()
        if line.strip() and not line.lstrip().startswith("#")
    ]
    verbs = [line.split(None, 1)[0].upper() for line in lines]
    for word, line in zip(verbs, lines, strict=True):
        verb = _VERBS.get(word)
        if verb is None:
            raise InvalidArgument(f"{word[:64]} is not a valid change command")
        rest = line[len(word) :].strip()
        if not rest:
            raise InvalidArgument(f"{word} requires at least one argument")
        config = verb(config, rest)
    if "ENTRYPOINT" in verbs and "CMD" not in verbs and config.Entrypoint:
        return replace(config, Cmd=None)  # it belonged to the previous entrypoint
    return config


def _filled(config: ContainerConfig, text: str) -> str:
    """Return a word with the configuration's variables expanded. Errors: InvalidArgument."""
    return expand(text, variables_of(config))


def _command(config: ContainerConfig, text: str) -> list[str]:
    """Return the words of the JSON form, or the words with which a shell runs the shell form."""
    words = json_words(text)
    return in_shell(config, text) if words is None else words


def _cmd(config: ContainerConfig, text: str) -> ContainerConfig:
    return replace(config, Cmd=_command(config, text))


def _entrypoint(config: ContainerConfig, text: str) -> ContainerConfig:
    return replace(config, Entrypoint=_command(config, text) or None)


def _env(config: ContainerConfig, text: str) -> ContainerConfig:
    return with_variables(config, _pairs(config, "ENV", text))


def _label(config: ContainerConfig, text: str) -> ContainerConfig:
    return with_labels(config, _pairs(config, "LABEL", text))


def _expose(config: ContainerConfig, text: str) -> ContainerConfig:
    return with_ports(config, read_ports(_filled(config, text).split()))


def _volume(config: ContainerConfig, text: str) -> ContainerConfig:
    words = json_words(text)
    paths = [_filled(config, word) for word in (text.split() if words is None else words)]
    if not paths:
        raise InvalidArgument("VOLUME requires at least one argument")
    return with_volumes(config, paths)


def _workdir(config: ContainerConfig, text: str) -> ContainerConfig:
    return with_directory(config, _filled(config, text))


def _user(config: ContainerConfig, text: str) -> ContainerConfig:
    return replace(config, User=_filled(config, text))


def _stop_signal(config: ContainerConfig, text: str) -> ContainerConfig:
    return with_stop_signal(config, _filled(config, text))


def _health(config: ContainerConfig, text: str) -> ContainerConfig:
    return replace(config, Healthcheck=read_health(text))


def _on_build(config: ContainerConfig, text: str) -> ContainerConfig:
    word = text.split(None, 1)[0].upper()
    if word == "ONBUILD":
        raise InvalidArgument("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed")
    if word in {"FROM", "MAINTAINER"}:
        raise InvalidArgument(f"{word} isn't allowed as an ONBUILD trigger")
    return with_trigger(config, text)


def _shell(config: ContainerConfig, text: str) -> ContainerConfig:
    words = json_words(text)
    if not words:
        raise InvalidArgument("SHELL requires the arguments to be in JSON form")
    return replace(config, Shell=words)


def _pairs(config: ContainerConfig, verb: str, text: str) -> dict[str, str]:
    pairs, _ = key_values(verb, text)
    filled = {_filled(config, key): _filled(config, value) for key, value in pairs}
    if "" in filled:
        raise InvalidArgument(f"{verb} names can not be blank")
    return filled


_VERBS: dict[str, Callable[[ContainerConfig, str], ContainerConfig]] = {
    "CMD": _cmd,
    "ENTRYPOINT": _entrypoint,
    "ENV": _env,
    "EXPOSE": _expose,
    "HEALTHCHECK": _health,
    "LABEL": _label,
    "ONBUILD": _on_build,
    "SHELL": _shell,
    "STOPSIGNAL": _stop_signal,
    "USER": _user,
    "VOLUME": _volume,
    "WORKDIR": _workdir,
}
