"""Go templates for --format. Their fields are the keys that `--format json` shows."""

from __future__ import annotations

import argparse
import re
from collections.abc import Iterable, Mapping, Sequence

import msgspec

from skep.api.templates.errors import CallError, TemplateError
from skep.api.templates.execute import check_syntax, render
from skep.api.templates.formatting import format_value
from skep.api.templates.functions import PREDEFINED
from skep.api.templates.limits import Budget
from skep.api.templates.log_functions import LOG_FUNCTIONS
from skep.api.templates.values import Function, Record, Value, from_runes, to_runes, type_name
from skep.client.output.tables import LabeledRow, format_table

_NAME = "--format"
_FIELD = re.compile(r"\.([A-Za-z]\w*)")
_WORD_BOUNDARY = re.compile(r"(?<=[a-z])(?=[A-Z])")


class _UnlimitedBudget(Budget):
    """An unlimited budget. Limits protect daemons, but here users run their own templates."""

    def spend_steps(self, count: int) -> None:
        """Allow any number of steps."""

    def spend_text(self, size_bytes: int) -> None:
        """Allow any amount of text."""


def _join(budget: Budget, parts: Value, separator: bytes) -> bytes:
    """Join a list of any values, as the `docker` command does. A missing list is empty."""
    if not isinstance(parts, list | None):
        raise CallError(f"expected a list; got {type_name(parts)}")
    return separator.join(format_value(budget, part) for part in parts or ())


def _index(budget: Budget, value: Value, *keys: Value) -> Value:
    """Implement Go's `index`, extended to look up an object's fields by their JSON keys."""
    for key in keys:
        if value is None and isinstance(key, bytes):  # a missing map is empty
            value = b""
        elif isinstance(value, Record) and isinstance(key, bytes) and key in value.fields:
            value = value.fields[key]
        else:
            value = PREDEFINED["index"].call(budget, value, key)
    return value


def _length(budget: Budget, value: Value) -> Value:
    """Implement Go's `len`; a missing list or map has length 0."""
    return 0 if value is None else PREDEFINED["len"].call(budget, value)


_FUNCTIONS = {
    **LOG_FUNCTIONS,
    "join": Function(_join, (object, bytes)),
    "index": Function(_index, (object,), object),
    "len": Function(_length, (object,)),
}


def check_template(text: str) -> None:
    """Reject a format that is not a valid template. Errors: ArgumentTypeError."""
    if "{{" not in text:
        raise argparse.ArgumentTypeError(
            f"unknown format {text!r}: write table, json, or a template such as '{{{{json .}}}}'"
        )
    try:
        check_syntax(_NAME, from_runes(_unescape(text)), LOG_FUNCTIONS)
    except TemplateError as error:
        raise argparse.ArgumentTypeError(error.message) from error


def render_items(
    template: str, items: Sequence[object], field_headings: Mapping[str, str] | None = None
) -> Iterable[str]:
    """Render a template for each object. If it starts with `table `, tabs separate the columns.

    Errors:  TemplateError, for example for an unknown field.
    """
    source = _unescape(template.removeprefix("table "))
    outputs = [_render(source, item) for item in items]
    if not template.startswith("table "):
        return [line for output in outputs for line in output.split("\n")]
    headings = [_derive_heading(column, field_headings or {}) for column in source.split("\t")]
    rows = [output.split("\t", len(headings) - 1) for output in outputs]
    return format_table([headings, *(row + [""] * (len(headings) - len(row)) for row in rows)])


def _unescape(template: str) -> str:
    """Expand tab and newline escape sequences, except inside template actions (`{{...}}`)."""
    parts = re.split(r"(\{\{.*?\}\})", template)
    parts[::2] = [text.replace(r"\t", "\t").replace(r"\n", "\n") for text in parts[::2]]
    return "".join(parts)


def _render(source: str, item: object) -> str:
    output = render(_NAME, from_runes(source), _to_value(item), _FUNCTIONS, _UnlimitedBudget())
    return output.decode(errors="replace")


def _derive_heading(column: str, field_headings: Mapping[str, str]) -> str:
    """Name a column after its last field: `NEW TASKS` for `{{.NewTasks}}`."""
    fields = _FIELD.findall(column)
    if not fields:
        return ""
    return field_headings.get(fields[-1]) or _WORD_BOUNDARY.sub(" ", fields[-1]).upper()


def _build_label_method(row: LabeledRow) -> Function:
    return Function(lambda _, key: from_runes(row.get_label(to_runes(key))), (bytes,))


def _to_value(item: object) -> Value:
    """Convert an object to a template value, keeping struct fields that JSON would omit."""
    if isinstance(item, msgspec.Struct):
        names = map(str.encode, item.__struct_encode_fields__)
        values = map(_to_value, msgspec.structs.astuple(item))
        methods = {b"Label": _build_label_method(item)} if isinstance(item, LabeledRow) else {}
        return Record(type(item).__name__, dict(zip(names, values, strict=True)), methods)
    if isinstance(item, Mapping):
        return {str(key).encode(): _to_value(value) for key, value in item.items()}
    if isinstance(item, list | tuple):
        return [_to_value(element) for element in item]
    plain = None if item is msgspec.UNSET else msgspec.to_builtins(item)
    if isinstance(plain, dict | list):
        return _to_value(plain)
    return from_runes(plain) if isinstance(plain, str) else plain
