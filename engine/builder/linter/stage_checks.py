"""Build checks of FROM: its words, its variables, its platform."""

from __future__ import annotations

import re
from collections.abc import Sequence

from api.errors import InvalidArgument
from api.references import parse_normalized
from engine.builder.dockerfile.budget import ExpansionBudget
from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.instructions import Dockerfile, Stage
from engine.builder.dockerfile.suggest import suggest
from engine.builder.linter import rules
from engine.builder.linter.plan_checks import may_suggest
from engine.builder.linter.warnings import Linter

_RESERVED = frozenset({"context", "scratch"})
_TARGET = re.compile(r"\$TARGETPLATFORM|\$\{TARGETPLATFORM\}")
_PLATFORM = {
    "OS": "linux",
    "ARCH": "amd64",
    "PLATFORM": "linux/amd64",
    "VARIANT": "",
    "OSVERSION": "",
}
_GIVEN = {f"{side}{part}": _PLATFORM[part] for side in ("BUILD", "TARGET") for part in _PLATFORM}


def check_names(stages: Sequence[Stage], linter: Linter) -> None:
    """Check the names of stages, and the words around them."""
    seen: set[str] = set()
    for stage in stages:
        if not stage.alias:
            continue
        begin, *_, keyword, name = stage.text.split()
        if name != name.lower():
            text = f"Stage name '{name}' should be lowercase"
            linter.warn(rules.STAGE_NAME_CASING, stage.lines, text)
        if (begin.islower() and not keyword.islower()) or (
            begin.isupper() and not keyword.isupper()
        ):
            text = f"'{keyword}' and '{begin}' keywords' casing do not match"
            linter.warn(rules.FROM_AS_CASING, stage.lines, text)
        if stage.alias in _RESERVED:
            text = f'Stage name should not use the same name as reserved stage "{stage.alias}"'
            linter.warn(rules.RESERVED_STAGE_NAME, stage.lines, text)
        if stage.alias in seen:
            text = f'Duplicate stage name "{stage.alias}", stage names should be unique'
            linter.warn(rules.DUPLICATE_STAGE_NAME, stage.lines, text)
        seen.add(stage.alias)


def check_bases(dockerfile: Dockerfile, linter: Linter) -> None:
    """Check the variables and platforms of FROM, with the defaults that the file gives."""
    names = {name for each in dockerfile.arguments for name, _ in each.variables}
    budget = ExpansionBudget()
    defaults = _defaults(dockerfile, budget)
    for stage in dockerfile.stages:
        undefined: set[str] = set()
        image = _expanded(stage.image, defaults, dockerfile.escape, undefined, budget)
        _expanded(stage.platform, defaults, dockerfile.escape, undefined, budget)
        for name in sorted(undefined - names):
            near = suggest(name, [*names, *_GIVEN]) if may_suggest(linter, names) else ""
            text = f"FROM argument '{name}' is not declared{near}"
            linter.warn(rules.UNDEFINED_ARG_IN_FROM, stage.lines, text)
        if image is not None and not _is_image(image):
            text = (
                f"Default value for ARG {stage.image} results in empty or invalid base image name"
            )
            linter.warn(rules.INVALID_DEFAULT_ARG, stage.lines, text)
        _check_platform(stage, linter)


def _check_platform(stage: Stage, linter: Linter) -> None:
    if _TARGET.fullmatch(stage.platform):
        text = (
            f"Setting platform to predefined {stage.platform} in FROM is redundant "
            "as this is the default behavior"
        )
        linter.warn(rules.REDUNDANT_TARGET_PLATFORM, stage.lines, text)
    elif stage.platform and "$" not in stage.platform:
        parts = stage.platform.split("/")[:2]  # a stage may be there for one platform, and say so
        if not any(part in stage.alias for part in parts):
            text = f'FROM --platform flag should not use constant value "{stage.platform}"'
            linter.warn(rules.CONSTANT_PLATFORM, stage.lines, text)


def _defaults(dockerfile: Dockerfile, budget: ExpansionBudget) -> dict[str, str]:
    """Return the arguments that FROM may use, as they are without any build argument."""
    values = dict(_GIVEN)
    for argument in dockerfile.arguments:
        for name, default in argument.variables:
            if default is not None:
                values[name] = _expanded(default, values, dockerfile.escape, set(), budget) or ""
    return values


def _expanded(
    word: str, values: dict[str, str], escape: str, undefined: set[str], budget: ExpansionBudget
) -> str | None:
    """Return a word's meaning, None for a malformed one, which the plan refuses."""
    try:
        return expand(word, values, escape, undefined=undefined, budget=budget)
    except InvalidArgument:
        return None


def _is_image(name: str) -> bool:
    try:
        parse_normalized(name)
    except InvalidArgument:
        return False
    return True
