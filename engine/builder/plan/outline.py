"""The subrequests `docker build --call=outline` and `--call=targets`.

Source:  BuildKit's JSON and table output.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import msgspec

from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.instructions import Arg, Dockerfile, LineRange
from engine.builder.dockerfile.lexer import decode_source, read_statements
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.scope import PlatformScope, create_scopes
from engine.builder.plan.steps import BaseImage, ImageRequest, MissingImages, RunCommand
from engine.builder.plan.walk_stages import PlannedStages, plan_stages
from skep.api.errors import InvalidArgument
from skep.registry.core.manifest import OciPlatform

Row = dict[str, Any]


@dataclass(frozen=True, slots=True)
class SubrequestResult:
    """The result of a subrequest, as JSON and as a text table."""

    json: bytes
    text: str


def list_targets(dockerfile: Dockerfile) -> SubrequestResult:
    """Return the stages that can be built."""
    last = dockerfile.stages[-1]
    rows = [
        _build_row(
            stage.lines,
            name=stage.alias,
            default=stage is last,
            description=stage.comment,
            base=stage.image,
            platform=stage.platform,
        )
        for stage in dockerfile.stages
    ]
    cells = [
        (f"{stage.alias} (default)".strip() if stage is last else stage.alias, stage.comment)
        for stage in dockerfile.stages
    ]
    table = _format_table([("TARGET", "DESCRIPTION"), *cells], gap=1)
    return SubrequestResult(_encode_json(dockerfile, {"targets": rows}), table)


def build_outline(
    dockerfile: Dockerfile,
    options: BuildOptions,
    images: Mapping[ImageRequest, BaseImage],
    build_platform: OciPlatform,
) -> SubrequestResult | MissingImages:
    """Return the build arguments, secrets and SSH agents that a target uses.

    Errors:  DockerfileError.
    """
    scope = create_scopes(dockerfile, options, images, build_platform)[0]
    planned = plan_stages(scope)
    if isinstance(planned, MissingImages):
        return planned
    stage = planned.target.resolved.stage
    comments = _index_comments(dockerfile)
    build_args = _collect_build_args(scope, planned)
    arguments = [
        _build_row(
            lines, name=name, description=_find_description(comments, lines, name), value=value
        )
        for name, (lines, value) in sorted(build_args.items(), key=lambda item: item[1][0].first)
    ]
    secrets, ssh_agents = _collect_mounts(planned, "secret"), _collect_mounts(planned, "ssh")
    content = {"args": arguments, "secrets": secrets, "ssh": ssh_agents}
    header = {"name": stage.alias, "description": stage.comment}
    parts = [
        f"TARGET:      {stage.alias}\n" if stage.alias else "",
        f"DESCRIPTION: {stage.comment}\n" if stage.comment else "",
        _format_section(("BUILD ARG", "VALUE", "DESCRIPTION"), arguments, "value", "description"),
        _format_section(("SECRET", "REQUIRED"), secrets, "required"),
        _format_section(("SSH", "REQUIRED"), ssh_agents, "required"),
    ]
    return SubrequestResult(_encode_json(dockerfile, {**header, **content}), "".join(parts))


def _collect_build_args(
    scope: PlatformScope, planned: PlannedStages
) -> dict[str, tuple[LineRange, str]]:
    """Return the location and value of each ARG that the client can set."""
    declared = {
        name: (argument.lines, default or "")
        for argument in scope.dockerfile.arguments
        for name, default in argument.variables
    }
    used_names: list[str] = []
    build_args: dict[str, tuple[LineRange, str]] = {}
    for state in planned.stages:
        stage = state.resolved.stage
        used_names += _find_variables(stage.image) + _find_variables(stage.platform)
        for instruction in state.resolved.instructions:
            if not isinstance(instruction, Arg):
                continue
            for name, default in instruction.variables:
                if default is None and name in scope.global_args:
                    used_names.append(name)
                else:
                    build_args.setdefault(name, (instruction.lines, state.variables.get(name, "")))
    for name in used_names:  # the loop appends the variables that default values refer to
        if name in declared and name not in build_args:
            lines, default = declared[name]
            build_args[name] = (lines, scope.global_args.get(name, ""))
            used_names += _find_variables(default)
    return build_args


def _find_variables(word: str) -> list[str]:
    """Return the names of the variables that are referenced in `word`."""
    names: set[str] = set()
    with suppress(InvalidArgument):
        expand(word, {}, undefined=names)
    return sorted(names)


def _collect_mounts(planned: PlannedStages, kind: str) -> list[Row]:
    """Return the secret or SSH mounts of the RUN steps."""
    rows: dict[str, Row] = {}
    for step in (step for state in planned.stages for step in state.steps):
        for mount in step.action.mounts if isinstance(step.action, RunCommand) else ():
            if mount.kind == kind:
                row = _build_row(step.lines, name=mount.id, required=mount.is_required)
                rows.setdefault(mount.id, row)
    return list(rows.values())


def _index_comments(dockerfile: Dockerfile) -> dict[int, list[str]]:
    """Map the first line number of each instruction to the comments above it."""
    statements = read_statements(decode_source(dockerfile.source))
    return {statement.lines.first: list(statement.comments) for statement in statements}


def _find_description(comments: Mapping[int, Sequence[str]], lines: LineRange, name: str) -> str:
    """Return an ARG's description from a comment of the form `# NAME description`."""
    texts = [text for text in comments.get(lines.first, ()) if text.startswith(f"{name} ")]
    return texts[0].removeprefix(name).strip() if texts else ""


def _build_row(lines: LineRange, **fields: str | bool) -> Row:
    """Return a JSON entry with its location, omitting empty and false fields."""
    line_range = {"start": {"line": lines.first}, "end": {"line": lines.last}}
    non_empty = {name: value for name, value in fields.items() if value}
    return {**non_empty, "location": {"ranges": [line_range]}}


def _format_section(heading: tuple[str, ...], rows: Sequence[Row], *columns: str) -> str:
    """Format rows as a table preceded by a blank line; return "" if there are no rows."""
    cells = [tuple(_format_cell(row.get(name, "")) for name in ("name", *columns)) for row in rows]
    return f"\n{_format_table([heading, *cells], gap=3)}" if cells else ""


def _format_cell(value: str | bool) -> str:
    return str(value).lower() if isinstance(value, bool) else value


def _format_table(rows: Sequence[tuple[str, ...]], gap: int) -> str:
    """Format rows as aligned columns that are at least `gap` spaces apart."""
    widths = [max(map(len, column)) + gap for column in zip(*rows, strict=True)]
    widths[-1] = 0
    return "".join("".join(map(str.ljust, row, widths)) + "\n" for row in rows)


def _encode_json(dockerfile: Dockerfile, content: Row) -> bytes:
    non_empty = {name: value for name, value in content.items() if value}
    return msgspec.json.encode({**non_empty, "sources": [dockerfile.source]})
