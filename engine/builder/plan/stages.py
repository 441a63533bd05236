"""Stages with their FROM lines filled in."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from api.errors import InvalidArgument
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.instructions import Copy, Dockerfile, Instruction, Run, Stage
from engine.builder.dockerfile.suggest import suggest
from engine.builder.plan.resolve_name import Origin, context_address, outside
from engine.builder.plan.scope import Scope
from engine.core.images.manifest import Platform
from engine.core.images.platform import parse_platform

_STAGE_BYTES = 512


@dataclass(frozen=True, slots=True, kw_only=True)
class PlacedStage:
    """A stage and what it stands on.

    `label` is its name in the names of steps. Nothing that a stage says happens once a named
    context replaces it: what it stands on is then that context.
    """

    number: int
    stage: Stage
    label: str
    platform: Platform
    base: Origin
    instructions: tuple[Instruction, ...]
    is_replaced: bool = False


def place_stages(scope: Scope) -> tuple[PlacedStage, ...]:
    """Return the stages in order, each with its base. Errors: DockerfileError."""
    placed: list[PlacedStage] = []
    by_alias: dict[str, PlacedStage] = {}
    for number, stage in enumerate(scope.dockerfile.stages):
        try:
            placed.append(_placed(scope, by_alias, number, stage))
            by_alias[stage.alias] = placed[-1]
        except InvalidArgument as error:
            raise DockerfileError(error.message, lines=[stage.lines]) from None
    return tuple(placed)


def find_stage(stages: Sequence[PlacedStage], name: str) -> int | None:
    """Return the number of the last stage with a name, in any letter case, or with that number."""
    alias = name.lower()
    for each in reversed(stages):
        if each.stage.alias == alias:
            return each.number
    if name.isascii() and name.isdecimal() and int(name[:9]) < len(stages):
        return int(name)
    return None


def find_target(stages: Sequence[PlacedStage], name: str) -> PlacedStage:
    """Return the stage to build: the one named, else the last. Errors: DockerfileError."""
    if not name:
        return stages[-1]
    number = find_stage(stages, name)
    if number is None:
        near = suggest(name, [each.stage.alias for each in stages if each.stage.alias])
        raise DockerfileError(f'target stage "{name[:64]}" could not be found{near}')
    return stages[number]


def _placed(
    scope: Scope, before: Mapping[str, PlacedStage], number: int, stage: Stage
) -> PlacedStage:
    image = expand(stage.image, scope.arguments, scope.dockerfile.escape, budget=scope.budget)
    if not image:
        raise InvalidArgument(f"base name ({stage.image[:200]}) should not be blank")
    scope.budget.spend(_STAGE_BYTES)
    platform = _platform(scope, stage)
    parent = before.get(image.lower())
    is_replaced = bool(stage.alias and context_address(scope.options, stage.alias, platform))
    if is_replaced:
        base = outside(scope.options, stage.alias, platform)
    elif parent is not None:
        base, platform = parent.number, parent.platform
    else:
        base = outside(scope.options, image, platform)
    return PlacedStage(
        number=number,
        stage=stage,
        label=(stage.alias or f"stage-{number}") if _has_labels(scope.dockerfile) else "",
        platform=platform,
        base=base,
        instructions=() if is_replaced else stage.instructions,
        is_replaced=is_replaced,
    )


def _has_labels(dockerfile: Dockerfile) -> bool:
    """Return whether names of steps name their stage: always but in a stage that reads no other.

    To BuildKit images and caches that are mounted are stages, too.
    """
    return len(dockerfile.stages) > 1 or any(
        (isinstance(each, Copy) and each.from_)
        or (isinstance(each, Run) and re.search(r"\b(?:from=|type=cache)", " ".join(each.mounts)))
        for each in dockerfile.stages[0].instructions
    )


def _platform(scope: Scope, stage: Stage) -> Platform:
    if not stage.platform:
        return scope.platform
    text = expand(stage.platform, scope.arguments, scope.dockerfile.escape, budget=scope.budget)
    if not text:
        raise InvalidArgument(f"empty platform value from expression {stage.platform[:200]}")
    try:
        return parse_platform(text, scope.platform)
    except InvalidArgument as error:
        raise InvalidArgument(f"failed to parse platform {stage.platform[:200]}: {error}") from None
