"""What a stage drops of the configuration that it inherits: `--unset` and `FROM --reset`.

Source:  the Dockerfile reference, syntax 1-labs.
"""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Sequence
from dataclasses import replace

from msgspec import structs

from api.errors import InvalidArgument
from api.types.containers import ContainerConfig
from engine.builder.dockerfile.image_config import variables_of
from engine.builder.dockerfile.instructions import Unset
from engine.builder.plan.state import StageState

# By the words of `FROM --reset`.
_FIELDS = {
    "cmd": "Cmd",
    "entrypoint": "Entrypoint",
    "env": "Env",
    "expose": "ExposedPorts",
    "healthcheck": "Healthcheck",
    "label": "Labels",
    "onbuild": "OnBuild",
    "shell": "Shell",
    "stopsignal": "StopSignal",
    "user": "User",
    "volume": "Volumes",
    "workdir": "WorkingDir",
}
_FRESH = ContainerConfig()


def unset(state: StageState, instruction: Unset) -> StageState:
    """ENV, LABEL and VOLUME with `--unset`; what is not there is passed over."""
    names, config = [state.fill(each) for each in instruction.names], state.config
    shown = " ".join(names)
    if not all(names):
        if instruction.name == "VOLUME":
            raise InvalidArgument("VOLUME specified can not be an empty string")
        raise InvalidArgument(f"{instruction.name} --unset names can not be blank")
    unwanted = set(names)
    state.scope.budget.spend(
        4 * sum(len(each or ()) for each in (config.Env, config.Labels, config.Volumes))
    )
    match instruction.name:
        case "ENV":
            state = _without_variables(state, names)
        case "LABEL":
            kept = {
                name: each for name, each in (config.Labels or {}).items() if name not in unwanted
            }
            state = state.configured(structs.replace(config, Labels=kept))
        case "VOLUME":
            gone = set(map(posixpath.normpath, names))
            volumes = config.Volumes or {}
            left = {path: volumes[path] for path in volumes if posixpath.normpath(path) not in gone}
            state = state.configured(structs.replace(config, Volumes=left))
            shown = f"[{shown}]"
        case name:
            raise AssertionError(name)
    return state.recorded(f"{instruction.name} --unset {shown}")


def reset(state: StageState, words: Collection[str]) -> StageState:
    """Return the state without those parts of its configuration that a FROM resets."""
    fields = list(_FIELDS) if "all" in words else words
    if "env" in fields:
        state = _without_variables(state, list(variables_of(state.config)))
    changes = {name: getattr(_FRESH, name) for name in map(_FIELDS.__getitem__, fields)}
    has_directory = state.has_directory or "workdir" in fields
    state = state.configured(structs.replace(state.config, **changes))
    return replace(state, has_directory=has_directory)


def _without_variables(state: StageState, names: Sequence[str]) -> StageState:
    """Drop variables, whether they come from ENV or from ARG."""
    for name in names:
        state.variables.pop(name, None)
        state.arguments.pop(name, None)
        state.environment.pop(name, None)
    config, unwanted = state.config, set(names)
    kept = [each for each in config.Env or [] if each.partition("=")[0] not in unwanted]
    return state.configured(structs.replace(config, Env=kept))
