"""One instruction after another."""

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
    declare,
    set_health,
    set_pairs,
    set_start,
    set_words,
)
from engine.builder.plan.copy import change_directory, copy
from engine.builder.plan.run import run
from engine.builder.plan.state import StageState
from engine.builder.plan.unset import unset


def apply(state: StageState, instruction: Instruction) -> StageState:  # noqa: C901, PLR0911  (a row of a table each)
    """Return the stage after an instruction. Errors: InvalidArgument."""
    if isinstance(
        instruction, (SimpleInstruction, KeyValueInstruction, Unset)
    ):  # these may copy a collection
        config = state.config
        sizes = (len(each or ()) for each in (config.Labels, config.ExposedPorts, config.Volumes))
        state.scope.budget.spend(sum(sizes) // 4)
    match instruction:
        case Run():
            return run(state, instruction)
        case Copy():
            return copy(state, instruction)
        case SimpleInstruction(name="WORKDIR"):
            return change_directory(state, instruction)
        case SimpleInstruction():
            return set_words(state, instruction)
        case Arg():
            return declare(state, instruction)
        case KeyValueInstruction():
            return set_pairs(state, instruction)
        case Unset():
            return unset(state, instruction)
        case CmdOrEntrypoint():
            return set_start(state, instruction)
        case Healthcheck():
            return set_health(state, instruction)
        case OnBuild():
            return state.configured(with_trigger(state.config, instruction.trigger))
    raise AssertionError(instruction.name)
