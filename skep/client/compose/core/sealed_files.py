"""Parse and edit sealed files: one sealed value, or a line `NAME=VALUE` for each variable.

A comment names each plain file that was sealed, so that the builds of every checkout leave it out.
Errors never quote a line, since it may have a plain value by mistake.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final
from urllib.parse import quote, unquote

from skep.api.errors import InvalidArgument
from skep.api.sealed_values import parse_sealed_value
from skep.api.types.deploys.sealed_secrets import WHOLE_FILE, SealedLine
from skep.client.compose.core.report import ComposeError, Location

# A file that was joined from several can have a byte order mark in any line.
_BLANK: Final = re.compile(r"[\s\ufeff]*+(?:#.*)?")
_LINE: Final = re.compile(
    r"[\s\ufeff]*+(?:(?:export\s++)?(?P<name>[\w.\[\]-]++)\s*+=\s*+)?"
    r"""(?P<quote>["']?)(?P<value>[^\s"']++)(?P=quote)\s*+(?:#.*)?"""
)
_SOURCE_PREFIX: Final = "# skep-source: "
_SOURCE: Final = re.compile(r"(?m)^[ \t\ufeff]*+#[ \t]*+skep-source:(.*)$")
_CONFLICT_MARKERS: Final = ("<<<<<<<", "|||||||", "=======", ">>>>>>>")


def parse_sealed_file(text: str, file: str) -> list[SealedLine]:
    """Return a file's lines. A variable may occur twice only with one value. Errors: ComposeError.

    After a merge, the order of two lines does not show which is newer, so neither wins.
    """
    lines: dict[str, SealedLine] = {}
    for line in iter_sealed_lines(text, file):
        first, location = lines.setdefault(line.Variable, line), Location(file, line.Number)
        if first.Value != line.Value:
            problem = f"line {first.Number} also sets {line.Variable or 'the secret'}"
            raise ComposeError(location.describe(f"{problem}: remove one, or seal the value again"))
        if WHOLE_FILE in lines and len(lines) > 1:
            problem = "a file has either one value without a name, or a NAME= in each line"
            raise ComposeError(location.describe(problem))
    if not lines:
        raise ComposeError(Location(file).describe("has no value: run `skep secret seal`"))
    return [*lines.values()]


def iter_sealed_lines(text: str, file: str) -> Iterator[SealedLine]:
    """Yield all lines that have a value, including duplicates. Errors: ComposeError."""
    for number, line in enumerate(text.split("\n"), 1):
        if _BLANK.fullmatch(line):
            continue
        location = Location(file, number)
        if line.startswith(_CONFLICT_MARKERS):
            problem = "a merge conflict is unresolved: keep one line for each variable"
            raise ComposeError(location.describe(problem))
        match = _LINE.fullmatch(line)
        name, value = match.group("name", "value") if match else (None, line)
        try:
            parse_sealed_value(value)
        except InvalidArgument as error:
            raise ComposeError(location.describe(error.message)) from None
        yield SealedLine(Variable=name or WHOLE_FILE, Value=value, Number=number)


def put_sealed_values(text: str, file: str, values: Mapping[str, str]) -> str:
    """Return a file with new values, by variable. Comments and other lines stay.

    Git reports a conflict between changes of adjacent lines, and between two additions at the end.
    So a new variable gets an empty line, and its place in the alphabet. Errors: ComposeError.
    """
    old = {line.Number: line for line in iter_sealed_lines(text, file)}
    added = sorted(values.keys() - {line.Variable for line in old.values()})
    rows: list[str] = []
    written = set()
    for number, row in enumerate(text.rstrip("\n").split("\n") if text.strip() else (), 1):
        line = old.get(number)
        while line and added and added[0] < line.Variable:
            start = len(rows)
            while start and rows[start - 1].lstrip().startswith("#"):  # it describes `line`
                start -= 1
            rows[start:start] = [_format_line(added.pop(0), values), ""]
        if line is None or line.Variable not in values:
            rows.append(row)
        elif line.Variable not in written:
            rows.append(row.replace(line.Value, values[line.Variable], 1))
            written.add(line.Variable)
    for name in added:
        rows += ["", _format_line(name, values)] if rows else [_format_line(name, values)]
    return "\n".join(rows) + "\n"


def list_sources(text: str) -> list[str]:
    """Return the plain files that were sealed into a file, relative to the project's directory."""
    paths = (unquote(path.strip(), errors="surrogateescape") for path in _SOURCE.findall(text))
    return [path for path in paths if path and "\0" not in path]


def put_source(text: str, path: str) -> str:
    """Return a file that names a plain file. It keeps the earlier names, whose files may exist."""
    if path in list_sources(text):
        return text
    separator = "" if text.startswith(_SOURCE_PREFIX) else "\n"
    return f"{_SOURCE_PREFIX}{quote(path, errors='surrogateescape')}\n{separator}{text}"


def _format_line(name: str, values: Mapping[str, str]) -> str:
    return values[name] if name == WHOLE_FILE else f"{name}={values[name]}"
