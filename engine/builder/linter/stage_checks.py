"""Lint rules for FROM: stage names, variables and platform."""

from __future__ import annotations

import re
from collections.abc import Sequence

from engine.builder.dockerfile.budget import ExpansionBudget
from engine.builder.dockerfile.errors import suggest
from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.instructions import Dockerfile, Stage
from engine.builder.linter import rules
from engine.builder.linter.plan_checks import may_suggest
from engine.builder.linter.warnings import Linter
from skep.api.errors import InvalidArgument
from skep.api.references import parse_normalized

_RESERVED_STAGE_NAMES = frozenset({"context", "scratch"})
_TARGET_PLATFORM = re.compile(r"\$TARGETPLATFORM|\$\{TARGETPLATFORM\}")
# Placeholder values: the checks only need the built-in platform ARGs to be defined.
_PLACEHOLDER_PLATFORM = {
    "OS": "linux",
    "ARCH": "amd64",
    "PLATFORM": "linux/amd64",
    "VARIANT": "",
    "OSVERSION": "",
}
_BUILTIN_ARGS = {
    f"{prefix}{part}": _PLACEHOLDER_PLATFORM[part]
    for prefix in ("BUILD", "TARGET")
    for part in _PLACEHOLDER_PLATFORM
}


def check_stage_names(stages: Sequence[Stage], linter: Linter) -> None:
    """Check stage names, and the casing of FROM and AS."""
    seen: set[str] = set()
    for stage in stages:
        if not stage.alias:
            continue
        from_keyword, *_, as_keyword, name = stage.text.split()
        if name != name.lower():
            message = f"Stage name '{name}' should be lowercase"
            linter.warn(rules.STAGE_NAME_CASING, stage.lines, message)
        if (from_keyword.islower() and not as_keyword.islower()) or (
            from_keyword.isupper() and not as_keyword.isupper()
        ):
            message = f"'{as_keyword}' and '{from_keyword}' keywords' casing do not match"
            linter.warn(rules.FROM_AS_CASING, stage.lines, message)
        if stage.alias in _RESERVED_STAGE_NAMES:
            message = f'Stage name should not use the same name as reserved stage "{stage.alias}"'
            linter.warn(rules.RESERVED_STAGE_NAME, stage.lines, message)
        if stage.alias in seen:
            message = f'Duplicate stage name "{stage.alias}", stage names should be unique'
            linter.warn(rules.DUPLICATE_STAGE_NAME, stage.lines, message)
        seen.add(stage.alias)


def check_bases(dockerfile: Dockerfile, linter: Linter) -> None:
    """Check the variables and platform of each FROM, using the ARG defaults."""
    declared_names = {name for argument in dockerfile.arguments for name, _ in argument.variables}
    budget = ExpansionBudget()
    defaults = _compute_default_args(dockerfile, budget)
    for stage in dockerfile.stages:
        undefined: set[str] = set()
        image = _try_expand(stage.image, defaults, dockerfile.escape, undefined, budget)
        _try_expand(stage.platform, defaults, dockerfile.escape, undefined, budget)
        for name in sorted(undefined - declared_names):
            hint = (
                suggest(name, [*declared_names, *_BUILTIN_ARGS])
                if may_suggest(linter, declared_names)
                else ""
            )
            message = f"FROM argument '{name}' is not declared{hint}"
            linter.warn(rules.UNDEFINED_ARG_IN_FROM, stage.lines, message)
        if image is not None and not _is_valid_reference(image):
            message = (
                f"Default value for ARG {stage.image} results in empty or invalid base image name"
            )
            linter.warn(rules.INVALID_DEFAULT_ARG, stage.lines, message)
        _check_platform(stage, linter)


def _check_platform(stage: Stage, linter: Linter) -> None:
    if _TARGET_PLATFORM.fullmatch(stage.platform):
        message = (
            f"Setting platform to predefined {stage.platform} in FROM is redundant "
            "as this is the default behavior"
        )
        linter.warn(rules.REDUNDANT_TARGET_PLATFORM, stage.lines, message)
    elif stage.platform and "$" not in stage.platform:
        parts = stage.platform.split("/")[:2]  # allowed in a stage named for its platform
        if not any(part in stage.alias for part in parts):
            message = f'FROM --platform flag should not use constant value "{stage.platform}"'
            linter.warn(rules.CONSTANT_PLATFORM, stage.lines, message)


def _compute_default_args(dockerfile: Dockerfile, budget: ExpansionBudget) -> dict[str, str]:
    """Return the values that the global ARGs have without any `--build-arg`."""
    values = dict(_BUILTIN_ARGS)
    for argument in dockerfile.arguments:
        for name, default in argument.variables:
            if default is not None:
                values[name] = _try_expand(default, values, dockerfile.escape, set(), budget) or ""
    return values


def _try_expand(
    word: str, values: dict[str, str], escape: str, undefined: set[str], budget: ExpansionBudget
) -> str | None:
    """Expand a word; return None if it is malformed, which the planner reports."""
    try:
        return expand(word, values, escape, undefined=undefined, budget=budget)
    except InvalidArgument:
        return None


def _is_valid_reference(name: str) -> bool:
    try:
        parse_normalized(name)
    except InvalidArgument:
        return False
    return True
