"""Apply the instructions of every stage that a target depends on."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.plan.bases import start_stage
from engine.builder.plan.dependencies import find_dependencies, parse_triggers
from engine.builder.plan.dispatch import dispatch
from engine.builder.plan.scope import PlatformScope
from engine.builder.plan.stages import ResolvedStage, get_target_stage, resolve_stages
from engine.builder.plan.state import StageState
from engine.builder.plan.steps import MissingImages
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
