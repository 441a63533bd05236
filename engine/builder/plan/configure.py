"""Instructions that change the image's configuration, and no file.

The words of the history are BuildKit's.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace

from msgspec import UNSET, structs

from api.errors import InvalidArgument
from api.types.containers import HealthConfig
from engine.builder.dockerfile.healthcheck import parse_healthcheck
from engine.builder.dockerfile.image_config import (
    parse_ports,
    shell_command,
    with_labels,
    with_ports,
    with_stop_signal,
    with_volumes,
)
from engine.builder.dockerfile.instructions import (
    Arg,
    CmdOrEntrypoint,
    CommandSpec,
    Healthcheck,
    KeyValueInstruction,
    SimpleInstruction,
)
from engine.builder.plan.state import StageState
from engine.core.containers.health import format_duration

_PORT_BYTES = 200


def declare(state: StageState, instruction: Arg) -> StageState:
    """ARG: a value is the client's, else the default, else that of the global argument."""
    given, shown = state.scope.options.build_args, []
    for name, default in instruction.variables:
        if name in given:
            value = given[name]
        elif default is not None:
            value = state.fill(default)
        else:
            value = state.scope.arguments.get(name)
        if value is not None:
            state.scope.budget.spend_on([name, value])
            state.variables[name] = value
        state.arguments[name] = None
        shown.append(name if value is None else f"{name}={value}")
    return state.recorded(" ".join(["ARG", *shown]))


def set_pairs(state: StageState, instruction: KeyValueInstruction) -> StageState:
    """ENV and LABEL: variables mean what they were before the instruction."""
    pairs = {state.fill(key): state.fill(value) for key, value in instruction.pairs}
    if "" in pairs:
        raise InvalidArgument(f"{instruction.name} names can not be blank")
    if instruction.name == "LABEL":
        state = state.configured(with_labels(state.config, pairs))
    else:
        state.variables.update(pairs)
        state.environment.update(pairs)
    return state.recorded(
        " ".join([instruction.name, *(f"{key}={value}" for key, value in pairs.items())])
    )


def set_start(state: StageState, instruction: CmdOrEntrypoint) -> StageState:
    """CMD and ENTRYPOINT; a new ENTRYPOINT drops a CMD that was meant for that of before."""
    words = command_words(state, instruction.command)
    if instruction.name == "CMD":
        state = replace(state, has_command=True)
        state = state.configured(structs.replace(state.config, Cmd=words, ArgsEscaped=True))
    else:
        command = state.config.Cmd if state.has_command else None
        state = state.configured(structs.replace(state.config, Entrypoint=words, Cmd=command))
    quoted = " ".join(json.dumps(word, ensure_ascii=False) for word in words)
    return state.recorded(f"{instruction.name} [{quoted}]")


def set_health(state: StageState, instruction: Healthcheck) -> StageState:
    """HEALTHCHECK."""
    health = parse_healthcheck(instruction.arguments, state.scope.dockerfile.escape)
    state = state.configured(structs.replace(state.config, Healthcheck=health))
    return state.recorded(f"HEALTHCHECK {_health_text(health)}")


def set_words(state: StageState, instruction: SimpleInstruction) -> StageState:
    """EXPOSE, VOLUME, USER, STOPSIGNAL, SHELL and MAINTAINER."""
    config, words = state.config, list(instruction.words)
    if instruction.name not in {"SHELL", "MAINTAINER"}:
        words = [state.fill(word) for word in words]
    shown = f"[{' '.join(words)}]"
    match instruction.name:
        case "EXPOSE":
            ports = parse_ports(port for word in words for port in word.split())
            state.scope.budget.spend(_PORT_BYTES * len(ports))
            config, shown = with_ports(config, ports), f"[{' '.join(ports)}]"
        case "VOLUME":
            config = with_volumes(config, words)
        case "SHELL":
            config = structs.replace(config, Shell=words)
        case "USER":
            config, shown = structs.replace(config, User=words[0]), words[0]
        case "STOPSIGNAL":
            config, shown = with_stop_signal(config, words[0]), words[0]
        case "MAINTAINER":
            state, shown = _with_author(state, words[0]), words[0]
        case name:
            raise AssertionError(name)
    return state.configured(config).recorded(f"{instruction.name} {shown}")


def command_words(state: StageState, command: CommandSpec) -> list[str]:
    """Return the words of a command; a text is run by the stage's shell."""
    if command.shell_text is None:
        return list(command.args)
    state.scope.budget.spend_on(state.config.Shell or ())
    return shell_command(state.config, command.shell_text)


def _with_author(state: StageState, author: str) -> StageState:
    return replace(state, image=structs.replace(state.image, author=author))


def _health_text(health: HealthConfig) -> str:
    test: Sequence[str] = health.Test or ()
    spans = {
        "Interval": health.Interval,
        "Timeout": health.Timeout,
        "StartPeriod": health.StartPeriod,
        "StartInterval": health.StartInterval,
    }
    shown = " ".join(
        f"{name}:{'0s' if span in {0, UNSET} else format_duration(span)}"
        for name, span in spans.items()
    )
    return f"{{Test:[{' '.join(test)}] {shown} Retries:{health.Retries or 0}}}"
