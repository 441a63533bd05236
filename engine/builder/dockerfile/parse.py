"""Parse a Dockerfile. Variables are expanded later, by the planner.

Source:  the Dockerfile reference, syntax 1.26; error messages are BuildKit's.
"""

from __future__ import annotations

import re
from dataclasses import replace

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.instructions import Arg, Dockerfile, Instruction, LineRange, Stage
from engine.builder.dockerfile.lexer import SourceLines, decode_source, read_statements
from engine.builder.dockerfile.parse_statement import check_trigger, parse_statement
from engine.builder.dockerfile.words import BACKSLASH
from skep.api.errors import InvalidArgument

_BUILTIN_FRONTEND = re.compile(r"(?:[^@]*/)?docker/dockerfile(?:-upstream)?(?::[^/@]+)?(?:@\S+)?")


def parse_dockerfile(source: bytes, filename: str = "Dockerfile", syntax: str = "") -> Dockerfile:
    """Return a file's stages and instructions; `syntax` overrides its `# syntax=` directive.

    Errors:  DockerfileError, with the offending lines, for invalid syntax.
    """
    if not source:
        raise DockerfileError(f"the Dockerfile ({filename[:200]}) cannot be empty", filename)
    try:
        source_lines = decode_source(source)
        _check_syntax(source_lines, syntax)
        arguments, stages = _parse_stages(source_lines)
    except DockerfileError as error:
        prefix = f"dockerfile parse error on line {error.lines[0].first}: " if error.lines else ""
        raise DockerfileError(prefix + error.message, filename, source, error.lines) from None
    return Dockerfile(
        filename=filename,
        source=source,
        directives=source_lines.directives,
        arguments=arguments,
        stages=stages,
    )


def parse_trigger(text: str, lines: LineRange) -> Instruction:
    """Parse an ONBUILD trigger of a base image.

    `lines` are the lines of the FROM that names the image.
    Errors:  DockerfileError.
    """
    statements = list(read_statements(decode_source(text.encode())))
    if len(statements) != 1:
        raise DockerfileError("onbuild trigger should be a single expression", lines=[lines])
    try:
        check_trigger(statements[0].text)
        instruction = parse_statement(replace(statements[0], lines=lines), BACKSLASH)
    except InvalidArgument as error:
        raise DockerfileError(error.message, lines=[lines]) from None
    assert isinstance(instruction, Instruction)
    return instruction


def is_builtin_frontend(frontend: str) -> bool:
    """Return whether this parser can replace the frontend image that `# syntax=` names.

    All versions and mirrors of docker/dockerfile qualify: new versions only extend the syntax.
    """
    return frontend == "dockerfile.v0" or _BUILTIN_FRONTEND.fullmatch(frontend) is not None


def _check_syntax(source: SourceLines, override: str) -> None:
    frontend = (override or source.directives.get("syntax", "dockerfile.v0")).partition(" ")[0]
    if not is_builtin_frontend(frontend):
        raise DockerfileError(
            f'unsupported syntax "{frontend[:200]}": docker/dockerfile is built in, '
            "and no other frontend can be used",
            lines=[] if override else [LineRange(1, source.directive_lines)],
        )


def _parse_stages(source: SourceLines) -> tuple[tuple[Arg, ...], tuple[Stage, ...]]:
    """Return the global ARGs and the stages."""
    arguments: list[Arg] = []
    stages: list[tuple[Stage, list[Instruction]]] = []
    for statement in read_statements(source):
        try:
            node = parse_statement(statement, source.escape)
        except InvalidArgument as error:
            raise DockerfileError(error.message, lines=[statement.lines]) from None
        if isinstance(node, Stage):
            stages.append((node, []))
        elif stages:
            stages[-1][1].append(node)
        elif isinstance(node, Arg):
            arguments.append(node)
        else:
            raise DockerfileError("no build stage in current context", lines=[statement.lines])
    if not stages:
        raise DockerfileError(
            "dockerfile contains no stages to build" if arguments else "file with no instructions"
        )
    return tuple(arguments), tuple(
        replace(stage, instructions=tuple(instructions)) for stage, instructions in stages
    )
