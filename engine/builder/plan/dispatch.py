"""Dispatch each Dockerfile instruction to the function that applies it to a stage."""

from __future__ import annotations

from engine.builder.dockerfile.image_config import with_trigger
from engine.builder.dockerfile.instructions import (
    Arg,
    CmdOrEntrypoint,
    Copy,
    Healthcheck,
    Instruction,
    KeyValueInstruction,
    OnBuild,
    Run,
    SimpleInstruction,
    Unset,
)
from engine.builder.plan.configure import (
    apply_arg,
    apply_cmd_or_entrypoint,
    apply_env_or_label,
    apply_healthcheck,
    apply_simple_instruction,
)
from engine.builder.plan.copy import apply_copy, apply_workdir
from engine.builder.plan.run import apply_run
from engine.builder.plan.state import StageState
from engine.builder.plan.unset import apply_unset


def dispatch(state: StageState, instruction: Instruction) -> StageState:  # noqa: C901, PLR0911  (one case per kind)
    """Apply an instruction to a stage and return the new state. Errors: InvalidArgument."""
    if isinstance(instruction, (SimpleInstruction, KeyValueInstruction, Unset)):
        # These instructions may copy the config's labels, ports or volumes. Charge a quarter of a
        # byte per entry to the expansion budget, which bounds the CPU time of a huge Dockerfile.
        config = state.config
        sizes = (len(items or ()) for items in (config.Labels, config.ExposedPorts, config.Volumes))
        state.scope.budget.charge(sum(sizes) // 4)
    match instruction:
        case Run():
            return apply_run(state, instruction)
        case Copy():
            return apply_copy(state, instruction)
        case SimpleInstruction(name="WORKDIR"):
            return apply_workdir(state, instruction)
        case SimpleInstruction():
            return apply_simple_instruction(state, instruction)
        case Arg():
            return apply_arg(state, instruction)
        case KeyValueInstruction():
            return apply_env_or_label(state, instruction)
        case Unset():
            return apply_unset(state, instruction)
        case CmdOrEntrypoint():
            return apply_cmd_or_entrypoint(state, instruction)
        case Healthcheck():
            return apply_healthcheck(state, instruction)
        case OnBuild():
            return state.with_config(with_trigger(state.config, instruction.trigger))
    raise AssertionError(instruction.name)
