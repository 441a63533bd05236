"""Build checks that need what the plan knows: variables, directories, ignored files, images."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from engine.builder.dockerfile.instructions import LineRange
from engine.builder.dockerfile.suggest import suggest
from engine.builder.linter import rules
from engine.builder.linter.warnings import Linter

# Beyond these no name is looked for that may have been meant: each is compared with each.
_MANY_VARIABLES = 1000
_MANY_FINDINGS = 100


def may_suggest(linter: Linter, known: Collection[str]) -> bool:
    """Return whether a search for a similar name is cheap enough."""
    return len(known) <= _MANY_VARIABLES and linter.attempts < _MANY_FINDINGS


def check_variables(
    linter: Linter, lines: LineRange, undefined: Iterable[str], known: Collection[str]
) -> None:
    """Note variables that an instruction uses and nothing defines.

    `undefined` are names that `expand` did not find, less the stage's ARGs without a value;
    `known` are names that may have been meant.
    """
    for name in sorted(undefined):
        near = suggest(name, known, "$") if may_suggest(linter, known) else ""
        text = f"Usage of undefined variable '${name}'{near}"
        linter.warn(rules.UNDEFINED_VAR, lines, text)


def check_workdir(linter: Linter, lines: LineRange, path: str) -> None:
    """Note a relative path in the first WORKDIR of a stage and those that it stands on."""
    if not path.startswith("/"):
        text = f'Relative workdir "{path}" can have unexpected results if the base image changes'
        linter.warn(rules.WORKDIR_RELATIVE_PATH, lines, text)


def check_source(linter: Linter, lines: LineRange, name: str, path: str) -> None:
    """Note a source of COPY or ADD that the ignore file leaves out."""
    text = f'Attempting to {name.capitalize()} file "{path}" that is excluded by .dockerignore'
    linter.warn(rules.COPY_IGNORED_FILE, lines, text)


def check_base(linter: Linter, lines: LineRange, image: str, wanted: str, found: str) -> None:
    """Note a base image for another platform (`os/architecture`) than the one that is built."""
    if wanted != found:
        text = f'Base image {image} was pulled with platform "{found}", expected "{wanted}"'
        linter.warn(rules.INVALID_BASE_PLATFORM, lines, f"{text} for current build")
