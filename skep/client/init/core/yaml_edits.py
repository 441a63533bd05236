"""Add keys to a YAML document, and keep the rest of its text as it is.

Libraries that load and dump a document change its indentation and line breaks. This module only
inserts text, at the positions that PyYAML's parser reports.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

import yaml

from skep.api.errors import InvalidArgument
from skep.client.compose.core.scalars import resolve_scalar
from skep.client.compose.core.yaml_nodes import Node, parse_yaml

Additions = Mapping[str, Any]
"""Nested mappings, whose innermost keys are new."""

_LINE_END: Final = re.compile(r"\r\n|[\n\r\x85\u2028\u2029]|\Z")
_PLAIN: Final = re.compile(r"\w[-\w./]*")
_Parser: Final = getattr(yaml, "CBaseLoader", yaml.BaseLoader)


@dataclass(slots=True)
class _Span:
    """A node's first event, the offset after its last text, and its entries if it is a mapping."""

    event: Any
    end: int
    entries: dict[str, tuple[_Span, _Span]] = field(default_factory=dict)
    content_end: int = 0


class _Edit(NamedTuple):
    start: int
    end: int
    text: str


class Document:
    """The first document of a valid compose file."""

    def __init__(self, text: str, file: str) -> None:
        self._text, self._file = text, file
        self._values: Any = next(map(_to_values, parse_yaml(text, file)), None)
        if not self._values:
            raise InvalidArgument(f"{file} is empty: write `services:` into it")
        self._line_starts = [0, *(end.end() for end in _LINE_END.finditer(text))]
        self._newline = match[0] if (match := re.search(r"\r\n?|\n", text)) else "\n"
        self._aliases: set[str] = set()
        events = yaml.parse(text, _Parser)
        self._root = self._read(next(e for e in events if isinstance(e, yaml.NodeEvent)), events)
        keys = (key for _, top in self._root.entries.values() for key, _ in top.entries.values())
        columns = (key.event.start_mark.column for key in keys)
        self._step: int = next((column for column in columns if column in range(1, 9)), 2)

    def has_key(self, kind: str, name: str) -> bool:
        """Return whether the document defines an object, such as `web` under `services`."""
        return name in (self._values.get(kind) or ())

    def may_add(self, additions: Additions) -> bool:
        """Return whether keys can be added without an effect on other values, as by an anchor."""
        return self._may_add(self._root, self._values, additions)

    def add(self, additions: Additions) -> str:
        """Return the text with keys for which `may_add` is true. Errors: InvalidArgument."""
        parts, offset = [], 0
        # The sort is stable, so an inner mapping's new keys come before the outer one's.
        for edit in sorted(self._iter_edits(self._root, additions), key=lambda edit: edit.start):
            parts += [self._text[offset : edit.start], edit.text]
            offset = edit.end
        text = "".join([*parts, self._text[offset:]])
        added = _to_values(parse_yaml(format_flow(additions), self._file)[0])
        if _to_values(parse_yaml(text, self._file)[0]) != merge(self._values, added):
            raise InvalidArgument(
                f"{self._file}: new lines would change an existing value: check that the file "
                "ends with a line break"
            )
        return text

    def _read(self, event: Any, events: Iterator[Any]) -> _Span:
        span = _Span(event, self._locate_end(event))
        if isinstance(event, yaml.AliasEvent):
            self._aliases.add(str(event.anchor))
        elif isinstance(event, yaml.CollectionStartEvent):
            children = []
            while not isinstance(following := next(events), yaml.CollectionEndEvent):
                children.append(self._read(following, events))
            span.content_end = children[-1].end if children else span.end
            span.end = self._locate_end(following) if event.flow_style else span.content_end
            if isinstance(event, yaml.MappingStartEvent):
                pairs = zip(children[::2], children[1::2], strict=True)
                span.entries = {getattr(k.event, "value", ""): (k, value) for k, value in pairs}
        return span

    def _locate_end(self, event: Any) -> int:
        end: int = self._line_starts[event.end_mark.line] + event.end_mark.column
        if getattr(event, "style", "") in ("|", ">") and not event.end_mark.column:
            end -= 2 if self._text.endswith("\r\n", 0, end) else 1  # its last line break
        return end

    def _may_add(self, span: _Span, values: Any, additions: Any) -> bool:
        if span.event.anchor in self._aliases or span.event.tag:
            return False
        if not isinstance(additions, Mapping) or not isinstance(values, dict | None):
            return False
        return values is None or all(
            name in span.entries and self._may_add(span.entries[name][1], values[name], value)
            for name, value in additions.items()
            if name in values
        )

    def _iter_edits(self, mapping: _Span, additions: Additions) -> Iterator[_Edit]:
        is_flow = mapping.event.flow_style
        column = min((k.event.start_mark.column for k, _ in mapping.entries.values()), default=0)
        for name in filter(mapping.entries.__contains__, additions):
            key, value = mapping.entries[name]
            if isinstance(value.event, yaml.MappingStartEvent):
                yield from self._iter_edits(value, additions[name])
            elif is_flow:
                yield _Edit(key.end, value.end, f": {format_flow(additions[name])}")
            else:
                yield _Edit(key.end, value.end, ":")  # without any `null` or `~`
                yield self._append_lines(value.end, additions[name], column + self._step)
        new = {name: value for name, value in additions.items() if name not in mapping.entries}
        if new and is_flow:
            end = mapping.content_end
            separator = " , " if self._text[end - 1] == ":" else ", " if mapping.entries else ""
            yield _Edit(end, end, separator + format_flow(new)[1:-1])
        elif new:
            yield self._append_lines(mapping.end, new, column)

    def _append_lines(self, offset: int, additions: Additions, column: int) -> _Edit:
        """Return an edit that adds keys after the line with this offset."""
        end = next(_LINE_END.finditer(self._text, offset)).start()
        lines = self._format_block(additions, column)
        return _Edit(end, end, "".join(self._newline + line for line in lines))

    def _format_block(self, additions: Additions, column: int) -> Iterator[str]:
        for name, value in additions.items():
            key = f"{' ' * column}{format_flow(name)}:"
            if isinstance(value, Mapping):
                yield key
                yield from self._format_block(value, column + self._step)
            else:
                yield f"{key} {format_flow(value)}"


def format_flow(value: Any) -> str:
    """Return a value as one line of YAML."""
    if isinstance(value, Mapping):
        entries = (f"{format_flow(key)}: {format_flow(item)}" for key, item in value.items())
        return f"{{{', '.join(entries)}}}"
    if isinstance(value, list):
        return f"[{', '.join(map(format_flow, value))}]"
    if isinstance(value, str) and _PLAIN.fullmatch(value) and resolve_scalar(value) == value:
        return value
    return json.dumps(value, ensure_ascii=False)


def merge(values: Additions, additions: Additions) -> dict[str, Any]:
    """Return nested mappings with the keys of both arguments."""
    merged = dict(values)
    for key, value in additions.items():
        merged[key] = merge(merged[key], value) if isinstance(merged.get(key), Mapping) else value
    return merged


def _to_values(node: Node) -> Any:
    if isinstance(node.content, dict):
        return {key: _to_values(value) for key, (_, value) in node.content.items()}
    if isinstance(node.content, list):
        return [*map(_to_values, node.content)]
    return None if node.is_plain and resolve_scalar(node.content) is None else node.content
