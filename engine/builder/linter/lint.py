"""Run the build checks that need only the Dockerfile. The planner runs the remaining checks."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from contextlib import suppress

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.instructions import Arg, Dockerfile, Instruction, LineRange, Stage
from engine.builder.dockerfile.lexer import Statement, decode_source, read_statements
from engine.builder.linter import rules
from engine.builder.linter.checks import (
    check_bases,
    check_instruction,
    check_repeated_instructions,
    check_stage_names,
)
from engine.builder.linter.warnings import Linter, parse_lint_config
from skep.api.errors import InvalidArgument

_CHECK_COMMENT = re.compile(r"check\s*=\s*(\S.*)")


def create_linter(dockerfile: Dockerfile, setting: str | None = None) -> Linter:
    """Create a linter configured by the `# check=` directive, which `setting` overrides if given.

    Errors:  DockerfileError for a malformed setting.
    """
    text = dockerfile.directives.get("check", "") if setting is None else setting
    skipped = {}
    for statement in _read_statements(dockerfile):
        options = [
            match[1] for line in statement.comments if (match := _CHECK_COMMENT.fullmatch(line))
        ]
        if options:
            with suppress(InvalidArgument):
                skipped[statement.lines.first] = parse_lint_config(options[0]).skipped
    try:
        return Linter(parse_lint_config(text), skipped)
    except InvalidArgument as error:
        raise DockerfileError(error.message, dockerfile.filename, dockerfile.source) from None


def check_dockerfile(
    dockerfile: Dockerfile, linter: Linter, built_stages: Collection[int] | None = None
) -> None:
    """Lint a Dockerfile.

    Instructions are checked only in the stages whose indexes are in `built_stages` (None for all).
    """
    _check_statements(dockerfile, linter)
    _check_casing(dockerfile, linter)
    check_stage_names(dockerfile.stages, linter)
    check_bases(dockerfile, linter)
    stages_with_shell: set[str] = set()
    for number, stage in enumerate(dockerfile.stages):
        has_shell = stage.image.lower() in stages_with_shell
        for instruction in stage.instructions:
            has_shell = has_shell or instruction.name == "SHELL"
            if built_stages is None or number in built_stages:
                check_instruction(instruction, linter, has_shell=has_shell)
        if built_stages is None or number in built_stages:
            check_repeated_instructions(stage, linter)
        if has_shell:
            stages_with_shell |= {stage.alias or str(number), str(number)}


def _read_statements(dockerfile: Dockerfile) -> Iterator[Statement]:
    return read_statements(decode_source(dockerfile.source))


def _check_statements(dockerfile: Dockerfile, linter: Linter) -> None:
    """Check empty continuation lines and comments, which the syntax tree does not keep."""
    definitions_by_line = {
        stage.lines.first: ("FROM", [stage.alias]) for stage in dockerfile.stages
    }
    instructions = [
        instruction for stage in dockerfile.stages for instruction in stage.instructions
    ]
    for instruction in [*dockerfile.arguments, *instructions]:
        if isinstance(instruction, Arg):
            names = [name for name, _ in instruction.variables]
            definitions_by_line[instruction.lines.first] = "ARG", names
    for statement in _read_statements(dockerfile):
        if statement.empty_lines:
            last_line = LineRange(statement.lines.last, statement.lines.last)
            linter.warn(rules.NO_EMPTY_CONTINUATION, last_line, "Empty continuation line")
        kind, keys = definitions_by_line.get(statement.lines.first, ("", [""]))
        if keys[0] and statement.comments and statement.comments[-1].split(None, 1)[0] not in keys:
            key = "<arg_key>" if keys[1:] else keys[0]
            message = f"Comment for {kind} should follow the format: `# {key} <description>`"
            linter.warn(rules.DEFINITION_DESCRIPTION, statement.lines, message)


def _check_casing(dockerfile: Dockerfile, linter: Linter) -> None:
    nodes: list[Stage | Instruction] = []
    for stage in dockerfile.stages:
        nodes += [stage, *stage.instructions]
    keywords = [node.text.split(None, 1)[0] for node in nodes]
    is_lower = sum(map(str.islower, keywords)) > sum(map(str.isupper, keywords))
    casing = "lowercase" if is_lower else "uppercase"
    for node, keyword in zip(nodes, keywords, strict=True):
        if not (keyword.islower() if is_lower else keyword.isupper()):
            message = (
                f"Command '{keyword}' should match the case of the command majority ({casing})"
            )
            linter.warn(rules.CONSISTENT_CASING, node.lines, message)
