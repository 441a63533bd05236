"""What a target needs: stages before it, and images that must be found."""

from __future__ import annotations

import csv
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from api.errors import InvalidArgument
from engine.builder.dockerfile.budget import ITEM_BYTES
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.instructions import Copy, Instruction, LineRange, OnBuild, Run
from engine.builder.dockerfile.parse import parse_trigger
from engine.builder.plan.resolve_name import Origin, outside
from engine.builder.plan.scope import Scope
from engine.builder.plan.stages import PlacedStage, find_stage
from engine.builder.plan.steps import ImageRequest


@dataclass(frozen=True, slots=True)
class Needs:
    """Numbers of the needed stages, in order, and the images that they use."""

    stages: tuple[int, ...]
    images: tuple[ImageRequest, ...]


def needs_of(scope: Scope, stages: Sequence[PlacedStage], target: PlacedStage) -> Needs:
    """Return what a stage needs, itself included. Errors: DockerfileError.

    Triggers of an image that is not found yet are not known, and may need more.
    """
    needed = {target.number}
    images: dict[ImageRequest, None] = {}
    # A stage needs none behind it, so that one way back through the file finds all.
    for placed in reversed(stages[: target.number + 1]):
        if placed.number not in needed:
            continue
        origins = [(placed.base, placed.stage.lines), *_origins(scope, stages, placed)]
        for origin, lines in origins:
            if isinstance(origin, int):
                needed.add(origin)
            elif isinstance(origin, ImageRequest):
                images.setdefault(replace(origin, lines=lines))
    return Needs(tuple(sorted(needed)), tuple(images))


def origin_of(
    scope: Scope, stages: Sequence[PlacedStage], placed: PlacedStage, name: str
) -> Origin:
    """Return what `--from` or a mount's `from` means in a stage. Errors: InvalidArgument."""
    scope.budget.spend(len(stages))  # the search is linear
    number = find_stage(stages[: placed.number], name)
    if number is not None:
        return number
    if find_stage(stages, name) is not None:
        raise InvalidArgument(
            f'cannot copy from stage "{name}", it needs to be defined before current stage '
            f'"{placed.label}"'
        )
    if name.isascii() and name.isdecimal():
        raise InvalidArgument(f"invalid stage index {name[:64]}")
    if "$" in name:
        raise InvalidArgument(
            "variable expansion is not supported for --from, define a new stage with FROM using "
            "ARG from global scope as a workaround"
        )
    return outside(scope.options, name, scope.platform)


def triggers_of(
    scope: Scope, stages: Sequence[PlacedStage], placed: PlacedStage
) -> tuple[Instruction, ...]:
    """Return the ONBUILD instructions of what a stage stands on. Errors: DockerfileError."""
    texts: Sequence[str] = ()
    if placed.is_replaced or {"all", "onbuild"} & set(placed.stage.reset):
        return ()
    match placed.base:
        case int(number):
            before = stages[number].instructions
            texts = [each.trigger for each in before if isinstance(each, OnBuild)]
        case ImageRequest() as wanted if wanted in scope.images:
            texts = scope.images[wanted].config.config.OnBuild or ()
        case _:
            return ()
    scope.budget.spend(sum(map(len, texts)) * ITEM_BYTES)  # each stage parses them again
    return tuple(parse_trigger(text, placed.stage.lines) for text in texts)


def _origins(
    scope: Scope, stages: Sequence[PlacedStage], placed: PlacedStage
) -> Iterator[tuple[Origin, LineRange]]:
    """Yield what a stage's instructions read, each with the instruction's lines."""
    for instruction in (*triggers_of(scope, stages, placed), *placed.instructions):
        try:
            for name in _names(instruction):
                yield origin_of(scope, stages, placed, name), instruction.lines
        except InvalidArgument as error:
            raise DockerfileError(error.message, lines=[instruction.lines]) from None


def _names(instruction: Instruction) -> list[str]:
    """Return the names of stages, images and contexts that an instruction reads."""
    match instruction:
        case Copy(from_=name) if name:
            return [name]
        case Run(mounts=texts):
            fields = [field.partition("=") for text in texts for field in _fields(text)]
            return [name for key, _, name in fields if key.lower() == "from" and name]
    return []


def _fields(text: str) -> list[str]:
    try:
        return next(csv.reader([text]), [])
    except csv.Error as error:
        raise InvalidArgument(f"failed to parse csv mounts: {error}") from None
