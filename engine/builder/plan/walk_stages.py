"""Dispatch the instructions of every stage that a target depends on to their handlers."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from engine.builder.dockerfile.errors import DockerfileError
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
from engine.builder.plan.bases import start_stage
from engine.builder.plan.configure import (
    apply_arg,
    apply_cmd_or_entrypoint,
    apply_env_or_label,
    apply_healthcheck,
    apply_simple_instruction,
)
from engine.builder.plan.copy import apply_copy, apply_workdir
from engine.builder.plan.dependencies import find_dependencies, parse_triggers
from engine.builder.plan.run import apply_run
from engine.builder.plan.scope import PlatformScope
from engine.builder.plan.stages import ResolvedStage, get_target_stage, resolve_stages
from engine.builder.plan.state import StageState
from engine.builder.plan.steps import MissingImages
from engine.builder.plan.unset import apply_unset
from skep.api.errors import InvalidArgument


@dataclass(frozen=True, slots=True)
class PlannedStages:
    """The final states of the required stages, in order. The target is the last."""

    stages: tuple[StageState, ...]

    @property
    def target(self) -> StageState:
        """The stage that becomes the image."""
        return self.stages[-1]


def plan_stages(scope: PlatformScope) -> PlannedStages | MissingImages:
    """Plan the required stages, or return the images that must be resolved first.

    Errors:  DockerfileError.
    """
    stages = resolve_stages(scope)
    dependencies = find_dependencies(scope, stages, get_target_stage(stages, scope.options.target))
    missing = tuple(request for request in dependencies.images if request not in scope.images)
    if missing:
        return MissingImages(missing)
    return PlannedStages(_dispatch_stages(scope, stages, dependencies.stages))


def _dispatch_stages(
    scope: PlatformScope, stages: Sequence[ResolvedStage], stage_indexes: Iterable[int]
) -> tuple[StageState, ...]:
    planned: dict[int, StageState] = {}
    for stage_index in stage_indexes:
        resolved = stages[stage_index]
        triggers = parse_triggers(scope, stages, resolved)
        instructions = (*triggers, *resolved.instructions)
        state = start_stage(scope, stages, planned, resolved, instructions)
        for index, instruction in enumerate(instructions):
            try:
                is_trigger = index < len(triggers)
                state = replace(state, lines=instruction.lines, is_trigger=is_trigger)
                state = dispatch(state, instruction)
            except InvalidArgument as error:
                raise DockerfileError(error.message, lines=[instruction.lines]) from error
        try:
            planned[stage_index] = state.finalize()
        except InvalidArgument as error:
            raise DockerfileError(error.message, lines=[resolved.stage.lines]) from error
    return tuple(planned.values())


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
