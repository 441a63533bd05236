"""Remove inherited settings from a stage: `--unset` and `FROM --reset`.

Source:  the Dockerfile reference, syntax 1-labs.
"""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Sequence
from dataclasses import replace

from msgspec import structs

from engine.builder.dockerfile.image_config import get_variables
from engine.builder.dockerfile.instructions import Unset
from engine.builder.plan.state import StageState
from skep.api.errors import InvalidArgument
from skep.api.types.containers import ContainerConfig

# Maps the values of `FROM --reset` to config fields.
_RESET_FIELDS = {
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
_EMPTY_CONFIG = ContainerConfig()


def apply_unset(state: StageState, instruction: Unset) -> StageState:
    """Apply ENV, LABEL or VOLUME with `--unset`. Unknown names are ignored."""
    names, config = [state.expand_word(word) for word in instruction.names], state.config
    history_text = " ".join(names)
    if not all(names):
        if instruction.name == "VOLUME":
            raise InvalidArgument("VOLUME specified can not be an empty string")
        raise InvalidArgument(f"{instruction.name} --unset names can not be blank")
    removed = set(names)
    # The entries are copied below, so charge their approximate cost to the expansion budget.
    state.scope.budget.charge(
        4 * sum(len(items or ()) for items in (config.Env, config.Labels, config.Volumes))
    )
    match instruction.name:
        case "ENV":
            state = _remove_variables(state, names)
        case "LABEL":
            labels = {
                name: value for name, value in (config.Labels or {}).items() if name not in removed
            }
            state = state.with_config(structs.replace(config, Labels=labels))
        case "VOLUME":
            removed_paths = set(map(posixpath.normpath, names))
            volumes = config.Volumes or {}
            remaining = {
                path: volumes[path]
                for path in volumes
                if posixpath.normpath(path) not in removed_paths
            }
            state = state.with_config(structs.replace(config, Volumes=remaining))
            history_text = f"[{history_text}]"
        case name:
            raise AssertionError(name)
    return state.append_history(f"{instruction.name} --unset {history_text}")


def apply_reset(state: StageState, values: Collection[str]) -> StageState:
    """Return the state without the config fields that `FROM --reset` names."""
    fields = list(_RESET_FIELDS) if "all" in values else values
    if "env" in fields:
        state = _remove_variables(state, list(get_variables(state.config)))
    changes = {
        name: getattr(_EMPTY_CONFIG, name) for name in map(_RESET_FIELDS.__getitem__, fields)
    }
    has_workdir = state.has_workdir or "workdir" in fields
    state = state.with_config(structs.replace(state.config, **changes))
    return replace(state, has_workdir=has_workdir)


def _remove_variables(state: StageState, names: Sequence[str]) -> StageState:
    """Drop variables, whether they come from ENV or from ARG."""
    for name in names:
        state.variables.pop(name, None)
        state.arg_names.pop(name, None)
        state.environment.pop(name, None)
    config, removed = state.config, set(names)
    environment = [entry for entry in config.Env or [] if entry.partition("=")[0] not in removed]
    return state.with_config(structs.replace(config, Env=environment))
