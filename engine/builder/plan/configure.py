"""Apply the instructions that change only the image config: ARG, ENV, LABEL, CMD and others.

The history entries match BuildKit's.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace

from msgspec import UNSET, structs

from engine.builder.dockerfile.healthcheck import parse_healthcheck
from engine.builder.dockerfile.image_config import (
    build_shell_command,
    parse_ports,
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
from engine.containers.core.health import format_duration
from skep.api.errors import InvalidArgument
from skep.api.types.containers import HealthConfig

_PORT_BYTES = 200  # estimated memory per exposed port, charged to the expansion budget


def apply_arg(state: StageState, instruction: Arg) -> StageState:
    """Apply ARG.

    The value comes from `--build-arg`, then from the default, then from the global ARG.
    """
    build_args, entries = state.scope.options.build_args, []
    for name, default in instruction.variables:
        if name in build_args:
            value = build_args[name]
        elif default is not None:
            value = state.expand_word(default)
        else:
            value = state.scope.global_args.get(name)
        if value is not None:
            state.scope.budget.charge_strings([name, value])
            state.variables[name] = value
        state.arg_names[name] = None
        entries.append(name if value is None else f"{name}={value}")
    return state.append_history(" ".join(["ARG", *entries]))


def apply_env_or_label(state: StageState, instruction: KeyValueInstruction) -> StageState:
    """Apply ENV or LABEL. Variables expand to their values from before the instruction."""
    pairs = {state.expand_word(key): state.expand_word(value) for key, value in instruction.pairs}
    if "" in pairs:
        raise InvalidArgument(f"{instruction.name} names can not be blank")
    if instruction.name == "LABEL":
        state = state.with_config(with_labels(state.config, pairs))
    else:
        state.variables.update(pairs)
        state.environment.update(pairs)
    return state.append_history(
        " ".join([instruction.name, *(f"{key}={value}" for key, value in pairs.items())])
    )


def apply_cmd_or_entrypoint(state: StageState, instruction: CmdOrEntrypoint) -> StageState:
    """Apply CMD or ENTRYPOINT. An ENTRYPOINT clears a CMD inherited from the base."""
    args = to_argv(state, instruction.command)
    if instruction.name == "CMD":
        state = replace(state, has_cmd=True)
        state = state.with_config(structs.replace(state.config, Cmd=args, ArgsEscaped=True))
    else:
        command = state.config.Cmd if state.has_cmd else None
        state = state.with_config(structs.replace(state.config, Entrypoint=args, Cmd=command))
    quoted = " ".join(json.dumps(arg, ensure_ascii=False) for arg in args)
    return state.append_history(f"{instruction.name} [{quoted}]")


def apply_healthcheck(state: StageState, instruction: Healthcheck) -> StageState:
    """Apply HEALTHCHECK."""
    health = parse_healthcheck(instruction.arguments, state.scope.dockerfile.escape)
    state = state.with_config(structs.replace(state.config, Healthcheck=health))
    return state.append_history(f"HEALTHCHECK {_format_healthcheck(health)}")


def apply_simple_instruction(state: StageState, instruction: SimpleInstruction) -> StageState:
    """Apply EXPOSE, VOLUME, USER, STOPSIGNAL, SHELL or MAINTAINER."""
    config, words = state.config, list(instruction.words)
    if instruction.name not in {"SHELL", "MAINTAINER"}:
        words = [state.expand_word(word) for word in words]
    history_text = f"[{' '.join(words)}]"
    match instruction.name:
        case "EXPOSE":
            ports = parse_ports(port for word in words for port in word.split())
            state.scope.budget.charge(_PORT_BYTES * len(ports))
            config, history_text = with_ports(config, ports), f"[{' '.join(ports)}]"
        case "VOLUME":
            config = with_volumes(config, words)
        case "SHELL":
            config = structs.replace(config, Shell=words)
        case "USER":
            config, history_text = structs.replace(config, User=words[0]), words[0]
        case "STOPSIGNAL":
            config, history_text = with_stop_signal(config, words[0]), words[0]
        case "MAINTAINER":
            state, history_text = _with_author(state, words[0]), words[0]
        case name:
            raise AssertionError(name)
    return state.with_config(config).append_history(f"{instruction.name} {history_text}")


def to_argv(state: StageState, command: CommandSpec) -> list[str]:
    """Return a command's argv; the shell form runs in the stage's shell."""
    if command.shell_text is None:
        return list(command.args)
    state.scope.budget.charge_strings(state.config.Shell or ())
    return build_shell_command(state.config, command.shell_text)


def _with_author(state: StageState, author: str) -> StageState:
    return replace(state, image=structs.replace(state.image, author=author))


def _format_healthcheck(health: HealthConfig) -> str:
    test: Sequence[str] = health.Test or ()
    durations = {
        "Interval": health.Interval,
        "Timeout": health.Timeout,
        "StartPeriod": health.StartPeriod,
        "StartInterval": health.StartInterval,
    }
    text = " ".join(
        f"{name}:{'0s' if duration in {0, UNSET} else format_duration(duration)}"
        for name, duration in durations.items()
    )
    return f"{{Test:[{' '.join(test)}] {text} Retries:{health.Retries or 0}}}"
