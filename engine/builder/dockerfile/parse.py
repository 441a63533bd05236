"""Dockerfiles as data. Variables are filled in by the plan, not here.

Source:  the Dockerfile reference, syntax 1.26; error messages are BuildKit's.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace

from api.errors import InvalidArgument
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.instructions import Arg, Dockerfile, Instruction, LineRange, Stage
from engine.builder.dockerfile.lexer import Source, Statement, read_source, read_statements
from engine.builder.dockerfile.parse_statement import check_trigger, parse_statement
from engine.builder.dockerfile.words import BACKSLASH

_BUILT_IN = re.compile(r"(?:[^@]*/)?docker/dockerfile(?:-upstream)?(?::[^/@]+)?(?:@\S+)?")


def parse_dockerfile(source: bytes, filename: str = "Dockerfile", syntax: str = "") -> Dockerfile:
    """Return a file's stages and instructions; `syntax` overrides its `# syntax=` directive.

    Errors:  DockerfileError with the lines, for anything that is not in the reference.
    """
    if not source:
        raise DockerfileError(f"the Dockerfile ({filename[:200]}) cannot be empty", filename)
    try:
        text = read_source(source)
        _check_syntax(text, syntax)
        arguments, stages = _parts(text)
    except DockerfileError as error:
        where = f"dockerfile parse error on line {error.lines[0].first}: " if error.lines else ""
        raise DockerfileError(where + error.message, filename, source, error.lines) from None
    return Dockerfile(
        filename=filename,
        source=source,
        directives=text.directives,
        arguments=arguments,
        stages=stages,
    )


def parse_trigger(text: str, lines: LineRange) -> Instruction:
    """Return the instruction that a base image's ONBUILD left for the build that stands on it.

    `lines` are those of the FROM that names the image.
    Errors:  DockerfileError.
    """
    found = list(read_statements(read_source(text.encode())))
    if len(found) != 1:
        raise DockerfileError("onbuild trigger should be a single expression", lines=[lines])
    try:
        check_trigger(found[0].text)
        instruction = parse_statement(replace(found[0], lines=lines), BACKSLASH)
    except InvalidArgument as error:
        raise DockerfileError(error.message, lines=[lines]) from None
    assert isinstance(instruction, Instruction)
    return instruction


def is_built_in(frontend: str) -> bool:
    """Tell whether a frontend image, as `# syntax=` names it, reads what this parser reads.

    Any version does, and so does a registry's copy: new versions only add to the syntax.
    """
    return frontend == "dockerfile.v0" or _BUILT_IN.fullmatch(frontend) is not None


def _check_syntax(source: Source, override: str) -> None:
    frontend = (override or source.directives.get("syntax", "dockerfile.v0")).partition(" ")[0]
    if not is_built_in(frontend):
        raise DockerfileError(
            f'unsupported syntax "{frontend[:200]}": docker/dockerfile is built in, '
            "and no other frontend can be used",
            lines=[] if override else [LineRange(1, source.directive_lines)],
        )


def _parts(source: Source) -> tuple[tuple[Arg, ...], tuple[Stage, ...]]:
    """Return the arguments before the first stage, and the stages."""
    arguments: list[Arg] = []
    stages: list[tuple[Stage, list[Instruction]]] = []
    for statement, found in _parsed(source):
        if isinstance(found, Stage):
            stages.append((found, []))
        elif stages:
            stages[-1][1].append(found)
        elif isinstance(found, Arg):
            arguments.append(found)
        else:
            raise DockerfileError("no build stage in current context", lines=[statement.lines])
    if not stages:
        raise DockerfileError(
            "dockerfile contains no stages to build" if arguments else "file with no instructions"
        )
    return tuple(arguments), tuple(
        replace(stage, instructions=tuple(instructions)) for stage, instructions in stages
    )


def _parsed(source: Source) -> Iterator[tuple[Statement, Stage | Instruction]]:
    for statement in read_statements(source):
        yield statement, _statement(statement, source.escape)


def _statement(statement: Statement, escape: str) -> Stage | Instruction:
    try:
        return parse_statement(statement, escape)
    except InvalidArgument as error:
        raise DockerfileError(error.message, lines=[statement.lines]) from None
