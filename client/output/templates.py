"""Go templates for --format. Their fields are the keys that `--format json` shows."""

from __future__ import annotations

import argparse
import re
from collections.abc import Iterable, Mapping, Sequence

import msgspec

from api.templates.errors import TemplateError
from api.templates.execute import check_syntax, render
from api.templates.limits import Budget
from api.templates.log_functions import LOG_FUNCTIONS
from api.templates.values import Record, Value, from_runes
from client.output.table import format_table

_NAME = "--format"
_FIELD = re.compile(r"\.([A-Za-z]\w*)")
_WORD_BOUNDARY = re.compile(r"(?<=[a-z])(?=[A-Z])")


def check_template(text: str) -> None:
    """Reject a format that is no valid template. Errors: ArgumentTypeError."""
    if "{{" not in text:
        raise argparse.ArgumentTypeError(
            f"unknown format {text!r}: write table, json, or a template such as '{{{{json .}}}}'"
        )
    try:
        check_syntax(_NAME, from_runes(_unescape(text)), LOG_FUNCTIONS)
    except TemplateError as error:
        raise argparse.ArgumentTypeError(error.message) from error


def render_items(template: str, items: Sequence[object]) -> Iterable[str]:
    """Return the lines of a template for each object. After `table `, tabs separate columns.

    Errors:  TemplateError, for example for an unknown field.
    """
    source = _unescape(template.removeprefix("table "))
    outputs = [_render(source, item) for item in items]
    if not template.startswith("table "):
        return [line for output in outputs for line in output.split("\n")]
    headings = [_derive_heading(column) for column in source.split("\t")]
    rows = [output.split("\t", len(headings) - 1) for output in outputs]
    return format_table([headings, *(row + [""] * (len(headings) - len(row)) for row in rows)])


def _unescape(template: str) -> str:
    """Replace the escapes for tabs and line breaks outside actions."""
    parts = re.split(r"(\{\{.*?\}\})", template)
    parts[::2] = [text.replace(r"\t", "\t").replace(r"\n", "\n") for text in parts[::2]]
    return "".join(parts)


def _render(source: str, item: object) -> str:
    output = render(_NAME, from_runes(source), _to_value(item), LOG_FUNCTIONS, Budget())
    return output.decode(errors="replace")


def _derive_heading(column: str) -> str:
    """Name a column after its last field: `NEW TASKS` for `{{.NewTasks}}`."""
    fields = _FIELD.findall(column)
    return _WORD_BOUNDARY.sub(" ", fields[-1]).upper() if fields else ""


def _to_value(item: object) -> Value:
    """Convert an object for the template. A struct keeps the fields that JSON would omit."""
    if isinstance(item, msgspec.Struct):
        names = map(str.encode, item.__struct_encode_fields__)
        values = map(_to_value, msgspec.structs.astuple(item))
        return Record(type(item).__name__, dict(zip(names, values, strict=True)))
    if isinstance(item, Mapping):
        return {str(key).encode(): _to_value(value) for key, value in item.items()}
    if isinstance(item, list | tuple):
        return [_to_value(element) for element in item]
    plain = None if item is msgspec.UNSET else msgspec.to_builtins(item)
    if isinstance(plain, dict | list):
        return _to_value(plain)
    return from_runes(plain) if isinstance(plain, str) else plain
