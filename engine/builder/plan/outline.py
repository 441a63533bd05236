"""Answers about a Dockerfile instead of a build: `docker build --call=outline` and `targets`.

Source:  the JSON and the tables that BuildKit gives.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import msgspec

from api.errors import InvalidArgument
from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.instructions import Arg, Dockerfile, LineRange
from engine.builder.dockerfile.lexer import decode_source, read_statements
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.scope import Scope, scopes_of
from engine.builder.plan.steps import BaseImage, ImageRequest, MissingImages, RunCommand
from engine.builder.plan.walk_stages import Finished, finish
from engine.core.images.manifest import Platform

Row = dict[str, Any]


@dataclass(frozen=True, slots=True)
class SubrequestResult:
    """What a client is told: JSON for programs, a table for people."""

    json: bytes
    text: str


def list_targets(dockerfile: Dockerfile) -> SubrequestResult:
    """Return the stages that can be built."""
    last = dockerfile.stages[-1]
    rows = [
        _row(
            stage.lines,
            name=stage.alias,
            default=stage is last,
            description=stage.comment,
            base=stage.image,
            platform=stage.platform,
        )
        for stage in dockerfile.stages
    ]
    shown = [
        (f"{stage.alias} (default)".strip() if stage is last else stage.alias, stage.comment)
        for stage in dockerfile.stages
    ]
    table = _table([("TARGET", "DESCRIPTION"), *shown], gap=1)
    return SubrequestResult(_json(dockerfile, {"targets": rows}), table)


def build_outline(
    dockerfile: Dockerfile,
    options: BuildOptions,
    images: Mapping[ImageRequest, BaseImage],
    machine: Platform,
) -> SubrequestResult | MissingImages:
    """Return the arguments, secrets and ssh agents that a target takes.

    Errors:  DockerfileError.
    """
    scope = scopes_of(dockerfile, options, images, machine)[0]
    finished = finish(scope)
    if isinstance(finished, MissingImages):
        return finished
    stage = finished.target.placed.stage
    notes = _comments(dockerfile)
    taken = sorted(_arguments(scope, finished).items(), key=lambda item: item[1][0].first)
    arguments = [
        _row(lines, name=name, description=_description(notes, lines, name), value=value)
        for name, (lines, value) in taken
    ]
    secrets, agents = _mounts(finished, "secret"), _mounts(finished, "ssh")
    content = {"args": arguments, "secrets": secrets, "ssh": agents}
    named = {"name": stage.alias, "description": stage.comment}
    parts = [
        f"TARGET:      {stage.alias}\n" if stage.alias else "",
        f"DESCRIPTION: {stage.comment}\n" if stage.comment else "",
        _section(("BUILD ARG", "VALUE", "DESCRIPTION"), arguments, "value", "description"),
        _section(("SECRET", "REQUIRED"), secrets, "required"),
        _section(("SSH", "REQUIRED"), agents, "required"),
    ]
    return SubrequestResult(_json(dockerfile, {**named, **content}), "".join(parts))


def _arguments(scope: Scope, finished: Finished) -> dict[str, tuple[LineRange, str]]:
    """Return where each argument that a build may give is declared, and its value."""
    declared = {
        name: (each.lines, default or "")
        for each in scope.dockerfile.arguments
        for name, default in each.variables
    }
    used: list[str] = []
    found: dict[str, tuple[LineRange, str]] = {}
    for state in finished.stages:
        used += _names_in(state.placed.stage.image) + _names_in(state.placed.stage.platform)
        for instruction in state.placed.instructions:
            if not isinstance(instruction, Arg):
                continue
            for name, default in instruction.variables:
                if default is None and name in scope.arguments:
                    used.append(name)
                else:
                    found.setdefault(name, (instruction.lines, state.variables.get(name, "")))
    for name in used:  # grows by what the defaults use
        if name in declared and name not in found:
            lines, default = declared[name]
            found[name] = (lines, scope.arguments.get(name, ""))
            used += _names_in(default)
    return found


def _names_in(word: str) -> list[str]:
    """Return the variables that a word uses."""
    names: set[str] = set()
    with suppress(InvalidArgument):
        expand(word, {}, undefined=names)
    return sorted(names)


def _mounts(finished: Finished, kind: str) -> list[Row]:
    """Return the secrets or agents that commands are given."""
    rows: dict[str, Row] = {}
    for step in (step for state in finished.stages for step in state.steps):
        for mount in step.action.mounts if isinstance(step.action, RunCommand) else ():
            if mount.kind == kind:
                row = _row(step.lines, name=mount.id, required=mount.is_required)
                rows.setdefault(mount.id, row)
    return list(rows.values())


def _comments(dockerfile: Dockerfile) -> dict[int, list[str]]:
    """Return the comments above the instructions, by first line."""
    statements = read_statements(decode_source(dockerfile.source))
    return {each.lines.first: list(each.comments) for each in statements}


def _description(notes: Mapping[int, Sequence[str]], lines: LineRange, name: str) -> str:
    """Return what a comment says of an argument: `# NAME what it is`."""
    texts = [text for text in notes.get(lines.first, ()) if text.startswith(f"{name} ")]
    return texts[0].removeprefix(name).strip() if texts else ""


def _row(lines: LineRange, **fields: str | bool) -> Row:
    """Return an entry with its place; what is empty or false is left out."""
    place = {"start": {"line": lines.first}, "end": {"line": lines.last}}
    given = {name: value for name, value in fields.items() if value}
    return {**given, "location": {"ranges": [place]}}


def _section(heading: tuple[str, ...], rows: Sequence[Row], *names: str) -> str:
    """Return a table behind an empty line, "" if it has no rows."""
    cells = [tuple(_shown(row.get(name, "")) for name in ("name", *names)) for row in rows]
    return f"\n{_table([heading, *cells], gap=3)}" if cells else ""


def _shown(value: str | bool) -> str:
    return str(value).lower() if isinstance(value, bool) else value


def _table(rows: Sequence[tuple[str, ...]], gap: int) -> str:
    """Return lines with aligned columns."""
    widths = [max(map(len, column)) + gap for column in zip(*rows, strict=True)]
    widths[-1] = 0
    return "".join("".join(map(str.ljust, row, widths)) + "\n" for row in rows)


def _json(dockerfile: Dockerfile, content: Row) -> bytes:
    given = {name: value for name, value in content.items() if value}
    return msgspec.json.encode({**given, "sources": [dockerfile.source]})
