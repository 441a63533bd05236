"""Parse files of variables, in Compose's format (`.env`) and in Docker's raw format."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from client.compose.core.interpolation import interpolate, overlay
from client.compose.core.report import InvalidValue, Location, Report
from client.compose.errors import ComposeError

_BLANK: Final = re.compile(r"\s*(?:#[^\n]*)?")
_ASSIGNMENT: Final = re.compile(
    r"(?:export[^\S\n]+)?(?P<name>[\w.\[\]-]+)[^\S\n]*(?:(?P<separator>[=:])[^\S\n]*|(?=\n|\Z))"
)
_QUOTED: Final = re.compile(r"""'(?:[^'\\]|\\.|(?!))*+'|"(?:[^"\\]|\\.|(?!))*+\"""", re.DOTALL)
_REST_OF_LINE: Final = re.compile(r"[^\n]*")
_ESCAPE: Final = re.compile(r"\\.", re.DOTALL)
_ESCAPES: Final = {
    r"\a": "\a", r"\b": "\b", r"\f": "\f", r"\n": "\n", r"\r": "\r", r"\t": "\t", r"\v": "\v",
    r"\"": '"', "\\\\": "\\", r"\$": "$$",
}  # fmt: skip
# A value for which the two formats differ: quotes, a variable, a comment, or surrounding space.
_AMBIGUOUS_VALUE: Final = re.compile(r"""^["'\s]|\$[\w{$]| #|\s$""")


def parse_dotenv(
    text: str, file: str, variables: Mapping[str, str], report: Report
) -> dict[str, str]:
    """Parse Compose's format, which has `export`, quotes, comments and variables.

    In a value, `variables` take precedence over the file's earlier lines. Errors: ComposeError.
    """
    parsed: dict[str, str] = {}
    visible = overlay(variables, parsed)
    position, line = 0, 1
    while position < len(text):
        location = Location(file, line)
        report.spend(location, 1)
        end = _match_end(_BLANK, text, position)
        if end == position:
            try:
                name, value, end = _parse_assignment(text, position, visible, location, report)
            except InvalidValue as error:
                raise ComposeError(location.describe(str(error))) from None
            if value is not None:
                parsed[name] = value
        line += text.count("\n", position, end)
        position = end
    return parsed


def _match_end(pattern: re.Pattern[str], text: str, position: int) -> int:
    match = pattern.match(text, position)
    return match.end() if match else position


def _parse_assignment(
    text: str, position: int, variables: Mapping[str, str], location: Location, report: Report
) -> tuple[str, str | None, int]:
    """Return the name, the value (None for a bare name that is not set), and the end."""
    assignment = _ASSIGNMENT.match(text, position)
    if assignment is None:
        raise InvalidValue("expected NAME=value")
    name, start = assignment["name"], assignment.end()
    if assignment["separator"] is None:
        return name, variables.get(name), start
    if not text.startswith(("'", '"'), start):
        end = _match_end(_REST_OF_LINE, text, start)
        value = text[start:end].partition(" #")[0].rstrip()
        return name, interpolate(value, variables, location, report), end
    closed = _match_end(_QUOTED, text, start)
    if closed == start:
        raise InvalidValue("the value lacks its closing quote")
    end = _match_end(_REST_OF_LINE, text, closed)
    if not _BLANK.fullmatch(text, closed, end):
        raise InvalidValue("text follows the closing quote: put the whole value in quotes")
    value = text[start + 1 : closed - 1]
    if text[start] == "'":
        return name, _ESCAPE.sub(lambda match: match[0].replace("\\'", "'"), value), end
    value = _ESCAPE.sub(lambda match: _ESCAPES.get(match[0], match[0]), value)
    return name, interpolate(value, variables, location, report), end


def parse_raw(text: str, file: str, variables: Mapping[str, str], report: Report) -> dict[str, str]:
    """Parse Docker's format, in which all text after the `=` is the value. Errors: ComposeError."""
    report.spend(Location(file), text.count("\n"))
    parsed = {}
    ambiguous_lines = []
    for number, line in enumerate(text.split("\n"), 1):
        name, separator, value = line.lstrip().partition("=")
        if name.startswith("#") or not (name or separator):
            continue
        if not name or " " in name or "\t" in name:
            raise ComposeError(Location(file, number).describe("expected NAME=value"))
        if separator or name in variables:
            parsed[name] = value if separator else variables[name]
        if _AMBIGUOUS_VALUE.search(value):
            ambiguous_lines.append(number)
    if ambiguous_lines and not report.is_compose:
        first, *others = ambiguous_lines
        message = "quotes, spaces, $ and # stay part of the value"
        message += f" (also in {len(others)} more)" if others else ""
        report.warn_of_dialect(Location(file, first), message)
    return parsed
