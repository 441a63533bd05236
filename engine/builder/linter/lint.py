"""Build checks of a Dockerfile as it is written; `plan_checks.py` has those that need its plan."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from contextlib import suppress

from api.errors import InvalidArgument
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.instructions import (
    Arg,
    Dockerfile,
    Instruction,
    LineRange,
    Stage,
)
from engine.builder.dockerfile.lexer import Statement, read_source, read_statements
from engine.builder.linter import rules
from engine.builder.linter.instruction_checks import check_instruction, check_used_once
from engine.builder.linter.stage_checks import check_bases, check_names
from engine.builder.linter.warnings import Linter, read_settings

_CHECK = re.compile(r"check\s*=\s*(\S.*)")


def create_linter(dockerfile: Dockerfile, setting: str | None = None) -> Linter:
    """Return empty findings with the settings of a file, or those that the client prefers.

    Errors:  DockerfileError for a malformed setting.
    """
    text = dockerfile.directives.get("check", "") if setting is None else setting
    skipped = {}
    for statement in _statements(dockerfile):
        options = [found[1] for line in statement.comments if (found := _CHECK.fullmatch(line))]
        if options:
            with suppress(InvalidArgument):
                skipped[statement.lines.first] = read_settings(options[0]).skipped
    try:
        return Linter(read_settings(text), skipped)
    except InvalidArgument as error:
        raise DockerfileError(error.message, dockerfile.filename, dockerfile.source) from None


def check_dockerfile(
    dockerfile: Dockerfile, linter: Linter, built: Collection[int] | None = None
) -> None:
    """Add what is wrong with a file; of the instructions only those in stages that are `built`.

    `built` are numbers of stages, None for all.
    """
    _check_statements(dockerfile, linter)
    _check_casing(dockerfile, linter)
    check_names(dockerfile.stages, linter)
    check_bases(dockerfile, linter)
    with_shell: set[str] = set()
    for number, stage in enumerate(dockerfile.stages):
        has_shell = stage.image.lower() in with_shell
        for instruction in stage.instructions:
            has_shell = has_shell or instruction.name == "SHELL"
            if built is None or number in built:
                check_instruction(instruction, linter, has_shell=has_shell)
        if built is None or number in built:
            check_used_once(stage, linter)
        if has_shell:
            with_shell |= {stage.alias or str(number), str(number)}


def _statements(dockerfile: Dockerfile) -> Iterator[Statement]:
    return read_statements(read_source(dockerfile.source))


def _check_statements(dockerfile: Dockerfile, linter: Linter) -> None:
    """Check what only the file's own lines show: empty lines and comments."""
    names = {stage.lines.first: ("FROM", [stage.alias]) for stage in dockerfile.stages}
    others = [each for stage in dockerfile.stages for each in stage.instructions]
    for each in [*dockerfile.arguments, *others]:
        if isinstance(each, Arg):
            names[each.lines.first] = ("ARG", [name for name, _ in each.variables])
    for statement in _statements(dockerfile):
        if statement.empty_lines:
            last = LineRange(statement.lines.last, statement.lines.last)
            linter.warn(rules.NO_EMPTY_CONTINUATION, last, "Empty continuation line")
        kind, keys = names.get(statement.lines.first, ("", [""]))
        if keys[0] and statement.comments and statement.comments[-1].split(None, 1)[0] not in keys:
            key = "<arg_key>" if keys[1:] else keys[0]
            text = f"Comment for {kind} should follow the format: `# {key} <description>`"
            linter.warn(rules.DEFINITION_DESCRIPTION, statement.lines, text)


def _check_casing(dockerfile: Dockerfile, linter: Linter) -> None:
    pieces: list[Stage | Instruction] = []
    for stage in dockerfile.stages:
        pieces += [stage, *stage.instructions]
    words = [piece.text.split(None, 1)[0] for piece in pieces]
    is_lower = sum(map(str.islower, words)) > sum(map(str.isupper, words))
    casing = "lowercase" if is_lower else "uppercase"
    for piece, word in zip(pieces, words, strict=True):
        if not (word.islower() if is_lower else word.isupper()):
            text = f"Command '{word}' should match the case of the command majority ({casing})"
            linter.warn(rules.CONSISTENT_CASING, piece.lines, text)
