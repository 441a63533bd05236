"""Parse env files, in Compose's format (`.env`) and in Docker's raw format."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from skep.api.env_files import InvalidLine, iter_assignments
from skep.client.compose.core.interpolation import interpolate, overlay
from skep.client.compose.core.report import ComposeError, InvalidValue, Location, Report

# A value for which the two formats differ: quotes, a variable, a comment, or surrounding space.
_AMBIGUOUS_VALUE: Final = re.compile(r"""^["'\s]|\$[\w{$]| #|\s$""")


def parse_dotenv(
    text: str, file: str, variables: Mapping[str, str], report: Report
) -> dict[str, str]:
    """Parse Compose's format, which supports `export`, quotes, comments and variables.

    In a value, `variables` take precedence over the file's earlier lines. Errors: ComposeError.
    """
    parsed: dict[str, str] = {}
    visible = overlay(variables, parsed)
    report.spend(Location(file), text.count("\n"))
    try:
        for line, name, value, is_literal in iter_assignments(text):
            location = Location(file, line)
            report.spend(location, 1)
            if value is not None:
                parsed[name] = (
                    value if is_literal else interpolate(value, visible, location, report)
                )
            elif name in visible:
                parsed[name] = visible[name]
    except InvalidLine as error:
        raise ComposeError(Location(file, error.line).describe(error.reason)) from None
    except InvalidValue as error:
        raise ComposeError(location.describe(str(error))) from None
    return parsed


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
