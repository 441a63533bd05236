"""Lint rules that need the planner's state: variables, directories, ignored files, images."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from engine.builder.dockerfile.errors import suggest
from engine.builder.dockerfile.instructions import LineRange
from engine.builder.linter import rules
from engine.builder.linter.warnings import Linter

# Suggestions compare every undefined name with every defined name, so they are skipped beyond these
# limits.
_MAX_VARIABLES = 1000
_MAX_WARNINGS_WITH_SUGGESTIONS = 100


def may_suggest(linter: Linter, defined: Collection[str]) -> bool:
    """Return whether a search for a similar name is cheap enough."""
    return len(defined) <= _MAX_VARIABLES and linter.warn_count < _MAX_WARNINGS_WITH_SUGGESTIONS


def check_variables(
    linter: Linter, lines: LineRange, undefined: Iterable[str], defined: Collection[str]
) -> None:
    """Warn about undefined variables in an instruction.

    `undefined` are the names that `expand` did not find, excluding ARGs declared without a value.
    `defined` are the candidates for a suggestion.
    """
    for name in sorted(undefined):
        hint = suggest(name, defined, "$") if may_suggest(linter, defined) else ""
        message = f"Usage of undefined variable '${name}'{hint}"
        linter.warn(rules.UNDEFINED_VAR, lines, message)


def check_workdir(linter: Linter, lines: LineRange, path: str) -> None:
    """Warn if the first WORKDIR of a stage, including its parent stages, is a relative path."""
    if not path.startswith("/"):
        message = f'Relative workdir "{path}" can have unexpected results if the base image changes'
        linter.warn(rules.WORKDIR_RELATIVE_PATH, lines, message)


def warn_ignored_source(linter: Linter, lines: LineRange, instruction_name: str, path: str) -> None:
    """Warn that `.dockerignore` excludes a source path of COPY or ADD."""
    verb = instruction_name.capitalize()
    message = f'Attempting to {verb} file "{path}" that is excluded by .dockerignore'
    linter.warn(rules.COPY_IGNORED_FILE, lines, message)


def check_base_platform(
    linter: Linter, lines: LineRange, image: str, expected: str, actual: str
) -> None:
    """Warn if a base image's platform (`os/architecture`) differs from the target platform."""
    if expected != actual:
        message = f'Base image {image} was pulled with platform "{actual}", expected "{expected}"'
        linter.warn(rules.INVALID_BASE_PLATFORM, lines, f"{message} for current build")
