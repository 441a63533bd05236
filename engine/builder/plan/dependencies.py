"""Find the stages and images that a target stage depends on."""

from __future__ import annotations

import csv
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from engine.builder.dockerfile.budget import ITEM_OVERHEAD_BYTES
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.instructions import Copy, Instruction, LineRange, OnBuild, Run
from engine.builder.dockerfile.parse import parse_trigger
from engine.builder.plan.scope import PlatformScope
from engine.builder.plan.stages import FromTarget, ResolvedStage, find_stage, resolve_external_name
from engine.builder.plan.steps import ImageRequest
from skep.api.errors import InvalidArgument


@dataclass(frozen=True, slots=True)
class StageDependencies:
    """The indexes of the required stages, in order, and the images that they use."""

    stages: tuple[int, ...]
    images: tuple[ImageRequest, ...]


def find_dependencies(
    scope: PlatformScope, stages: Sequence[ResolvedStage], target: ResolvedStage
) -> StageDependencies:
    """Return the dependencies of a stage, including the stage itself. Errors: DockerfileError.

    The ONBUILD triggers of an unresolved image are not known yet, and may add dependencies.
    """
    required_stages = {target.number}
    images: dict[ImageRequest, None] = {}
    # A stage depends only on earlier stages, so one backward pass finds them all.
    for resolved in reversed(stages[: target.number + 1]):
        if resolved.number not in required_stages:
            continue
        from_targets = [
            (resolved.base, resolved.stage.lines),
            *_find_from_targets(scope, stages, resolved),
        ]
        for from_target, lines in from_targets:
            if isinstance(from_target, int):
                required_stages.add(from_target)
            elif isinstance(from_target, ImageRequest):
                images.setdefault(replace(from_target, lines=lines))
    return StageDependencies(tuple(sorted(required_stages)), tuple(images))


def resolve_from_flag(
    scope: PlatformScope, stages: Sequence[ResolvedStage], resolved: ResolvedStage, name: str
) -> FromTarget:
    """Resolve the value of `COPY --from` or `--mount=from=` to a stage, image or named context.

    `resolved` is the stage that contains the instruction.
    Errors:  InvalidArgument.
    """
    scope.budget.charge(len(stages))  # the search is linear
    number = find_stage(stages[: resolved.number], name)
    if number is not None:
        return number
    if find_stage(stages, name) is not None:
        raise InvalidArgument(
            f'cannot copy from stage "{name}", it needs to be defined before current stage '
            f'"{resolved.label}"'
        )
    if name.isascii() and name.isdecimal():
        raise InvalidArgument(f"invalid stage index {name[:64]}")
    if "$" in name:
        raise InvalidArgument(
            "variable expansion is not supported for --from, define a new stage with FROM using "
            "ARG from global scope as a workaround"
        )
    return resolve_external_name(scope.options, name, scope.platform)


def parse_triggers(
    scope: PlatformScope, stages: Sequence[ResolvedStage], resolved: ResolvedStage
) -> tuple[Instruction, ...]:
    """Return the ONBUILD triggers of a stage's base. Errors: DockerfileError."""
    triggers: Sequence[str] = ()
    if resolved.is_replaced or {"all", "onbuild"} & set(resolved.stage.reset):
        return ()
    match resolved.base:
        case int(number):
            parent_instructions = stages[number].instructions
            triggers = [
                instruction.trigger
                for instruction in parent_instructions
                if isinstance(instruction, OnBuild)
            ]
        case ImageRequest() as request if request in scope.images:
            triggers = scope.images[request].config.config.OnBuild or ()
        case _:
            return ()
    # Charge the budget on every call, because the triggers are parsed again for each stage.
    scope.budget.charge(sum(map(len, triggers)) * ITEM_OVERHEAD_BYTES)
    return tuple(parse_trigger(text, resolved.stage.lines) for text in triggers)


def _find_from_targets(
    scope: PlatformScope, stages: Sequence[ResolvedStage], resolved: ResolvedStage
) -> Iterator[tuple[FromTarget, LineRange]]:
    """Yield each stage, image or context that a stage reads from, and the instruction's lines."""
    for instruction in (*parse_triggers(scope, stages, resolved), *resolved.instructions):
        try:
            for name in _find_referenced_names(instruction):
                yield resolve_from_flag(scope, stages, resolved, name), instruction.lines
        except InvalidArgument as error:
            raise DockerfileError(error.message, lines=[instruction.lines]) from None


def _find_referenced_names(instruction: Instruction) -> list[str]:
    """Return the names of stages, images and contexts that an instruction reads."""
    match instruction:
        case Copy(from_=name) if name:
            return [name]
        case Run(mounts=texts):
            fields = [field.partition("=") for text in texts for field in _parse_csv(text)]
            return [name for key, _, name in fields if key.lower() == "from" and name]
    return []


def _parse_csv(text: str) -> list[str]:
    try:
        return next(csv.reader([text]), [])
    except csv.Error as error:
        raise InvalidArgument(f"failed to parse csv mounts: {error}") from None
