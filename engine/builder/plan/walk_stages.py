"""The way through all stages that a target needs."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from api.errors import InvalidArgument
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.plan.bases import begin
from engine.builder.plan.dependencies import needs_of, triggers_of
from engine.builder.plan.dispatch import apply
from engine.builder.plan.scope import Scope
from engine.builder.plan.stages import PlacedStage, find_target, place_stages
from engine.builder.plan.state import StageState
from engine.builder.plan.steps import MissingImages


@dataclass(frozen=True, slots=True)
class Finished:
    """The stages that a target needs after all of their instructions, in order; it is the last."""

    stages: tuple[StageState, ...]

    @property
    def target(self) -> StageState:
        """The stage that the image is made of."""
        return self.stages[-1]


def finish(scope: Scope) -> Finished | MissingImages:
    """Return the needed stages, or the images without which they cannot be told.

    Errors:  DockerfileError.
    """
    stages = place_stages(scope)
    needs = needs_of(scope, stages, find_target(stages, scope.options.target))
    missing = tuple(each for each in needs.images if each not in scope.images)
    return MissingImages(missing) if missing else Finished(_finished(scope, stages, needs.stages))


def _finished(
    scope: Scope, stages: Sequence[PlacedStage], numbers: Iterable[int]
) -> tuple[StageState, ...]:
    finished: dict[int, StageState] = {}
    for number in numbers:
        placed = stages[number]
        triggers = triggers_of(scope, stages, placed)
        instructions = (*triggers, *placed.instructions)
        state = begin(scope, stages, finished, placed, instructions)
        for place, instruction in enumerate(instructions):
            try:
                is_trigger = place < len(triggers)
                state = replace(state, lines=instruction.lines, is_trigger=is_trigger)
                state = apply(state, instruction)
            except InvalidArgument as error:
                raise DockerfileError(error.message, lines=[instruction.lines]) from error
        try:
            finished[number] = state.completed()
        except InvalidArgument as error:
            raise DockerfileError(error.message, lines=[placed.stage.lines]) from error
    return tuple(finished.values())
