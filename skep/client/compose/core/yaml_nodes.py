"""Parse YAML into nodes that keep line numbers and the original text of scalars.

Only PyYAML's parser is used. Its composer recurses without a limit and accepts duplicate keys, and
its resolver follows YAML 1.1, where `22:22` is a number and `no` a boolean.
"""

# ruff: noqa: PLC0415 - a daemon needs PyYAML only if it has a trust policy

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from skep.client.compose.core.report import (
    CHARACTERS_PER_VALUE,
    MAX_VALUES,
    ComposeError,
    Location,
    make_size_limit_error,
)

if TYPE_CHECKING:
    import yaml

MAX_DEPTH: Final = 50
_TOO_DEEP: Final = f"values are nested more than {MAX_DEPTH} levels deep"
RESET: Final = "!reset"
OVERRIDE: Final = "!override"
_STANDARD_TAG_PREFIX: Final = "tag:yaml.org,2002:"
_STANDARD_TAGS: Final = ("str", "int", "float", "bool", "null", "timestamp", "map", "seq", "merge")
_TAGS: Final = {None, RESET, OVERRIDE, *(_STANDARD_TAG_PREFIX + name for name in _STANDARD_TAGS)}
_TAB_INDENTATION: Final = re.compile(r"[ -]*\t")
_NO_BREAK_SPACE: Final = re.compile(r"(?:^[ -]*|:)\xa0")


@dataclass(slots=True)
class Node:
    """A scalar's text, a sequence, or a mapping from keys to their lines and values.

    is_plain: a scalar without quotes, which may stand for a number, a boolean or null.
    size: the number of values in the node, with aliases expanded.
    has_anchor: whether the node or any of its descendants defines an anchor.
    """

    content: str | list[Node] | dict[str, tuple[int, Node]]
    line: int
    tag: str | None = None
    is_plain: bool = False
    size: int = 1
    has_anchor: bool = False


def parse_yaml(text: str, file: str) -> list[Node]:
    """Return the documents of a file, with aliases and merge keys resolved.

    Errors: ComposeError.
    """
    import yaml

    try:
        return _Composer(text, file).compose_documents()
    except yaml.MarkedYAMLError as error:
        # The error's own text quotes the line, which may hold a secret.
        raise ComposeError(_describe_syntax_error(error, text, file)) from None
    except yaml.reader.ReaderError as error:
        line = text.count("\n", 0, max(text.find(chr(error.character)), 0)) + 1
        message = f"YAML does not allow the character U+{error.character:04X}: remove it"
        raise ComposeError(Location(file, line).describe(message)) from None


def _describe_syntax_error(error: yaml.MarkedYAMLError, text: str, file: str) -> str:
    lines = text.split("\n")
    index = min(error.problem_mark.line if error.problem_mark else 0, len(lines) - 1)
    message = f"invalid YAML: {error.problem}"
    if _TAB_INDENTATION.match(lines[index]):
        message = "YAML does not allow tabs for indentation: use spaces"
    elif error.context == "while increasing flow level":  # the scanner reads ahead of our limit
        message = _TOO_DEEP
    elif error.context == "while scanning an alias":
        message = "a value that starts with * is an alias in YAML: put it in quotes"
    elif lines[index].startswith("```"):
        message = "this is the fence of a Markdown block: remove it"
    elif number := _find_no_break_space(lines[: index + 1]):
        message += f"; line {number} has a no-break space (U+00A0) in place of a space"
    elif error.context_mark and error.context_mark.line != index:
        message += f", {error.context} that starts in line {error.context_mark.line + 1}"
    return Location(file, index + 1).describe(message)


def _find_no_break_space(lines: list[str]) -> int:
    """Return the number of the first line with a no-break space in its syntax, or 0."""
    return next((number for number, line in enumerate(lines, 1) if _NO_BREAK_SPACE.search(line)), 0)


class _Composer:
    """Builds nodes from the parser's events, and enforces the depth and size limits."""

    def __init__(self, text: str, file: str) -> None:
        import yaml

        self._next_event = getattr(yaml, "CBaseLoader", yaml.BaseLoader)(text).get_event
        self._file = file
        self._anchors: dict[str, Node] = {}
        self._anchor_count = 0
        self._size = 0

    def compose_documents(self) -> list[Node]:
        import yaml

        documents = []
        while not isinstance(event := self._next_event(), yaml.StreamEndEvent):
            if isinstance(event, yaml.DocumentStartEvent):
                documents.append(self._compose(self._next_event(), 1))
        return documents

    def _compose(self, event: Any, depth: int) -> Node:
        import yaml

        line = event.start_mark.line + 1
        if isinstance(event, yaml.AliasEvent):
            return self._resolve_alias(str(event.anchor), line)
        if event.tag not in _TAGS:
            raise self._error(line, "unknown tag: put a value that starts with ! in quotes")
        size_before, anchors_before = self._size, self._anchor_count
        if isinstance(event, yaml.ScalarEvent):
            is_plain = not event.style and event.tag != _STANDARD_TAG_PREFIX + "str"
            node = Node(event.value, line, event.tag, is_plain)
            self._grow(1 + len(event.value) // CHARACTERS_PER_VALUE, line)
        elif depth > MAX_DEPTH:
            raise self._error(line, _TOO_DEEP)
        else:
            self._grow(1, line)
            is_sequence = isinstance(event, yaml.SequenceStartEvent)
            compose = self._compose_sequence if is_sequence else self._compose_mapping
            node = Node(compose(depth + 1), line, event.tag)
        node.size = self._size - size_before
        if event.anchor:
            self._anchors[event.anchor] = node
            self._anchor_count += 1
        node.has_anchor = self._anchor_count > anchors_before
        return node

    def _resolve_alias(self, anchor: str, line: int) -> Node:
        node = self._anchors.get(anchor)
        if node is None:
            message = "no anchor above has this name: put a value that starts with * in quotes"
            raise self._error(line, message)
        self._grow(node.size, line)
        return node

    def _compose_sequence(self, depth: int) -> list[Node]:
        import yaml

        items = []
        while not isinstance(event := self._next_event(), yaml.SequenceEndEvent):
            items.append(self._compose(event, depth))
        return items

    def _compose_mapping(self, depth: int) -> dict[str, tuple[int, Node]]:
        import yaml

        entries: dict[str, tuple[int, Node]] = {}
        while not isinstance(event := self._next_event(), yaml.MappingEndEvent):
            key = self._compose(event, depth)
            if not isinstance(key.content, str):
                message = "a key must be text: put a value that starts with { or [ in quotes"
                raise self._error(key.line, message)
            if key.content.startswith("\N{NO-BREAK SPACE}"):
                raise self._error(key.line, "the indentation has a no-break space (U+00A0)")
            if key.content in entries:
                message = f"duplicate key: it is also in line {entries[key.content][0]}"
                raise self._error(key.line, message, key.content)
            entries[key.content] = (key.line, self._compose(self._next_event(), depth))
        if "<<" in entries:
            line, merged = entries.pop("<<")
            for source in merged.content if isinstance(merged.content, list) else [merged]:
                if not isinstance(source.content, dict):
                    raise self._error(line, "must be a mapping, or a list of mappings", "<<")
                for name, entry in source.content.items():
                    entries.setdefault(name, entry)
        return entries

    def _grow(self, values: int, line: int) -> None:
        self._size += values
        if self._size > MAX_VALUES:
            raise make_size_limit_error(Location(self._file, line))

    def _error(self, line: int, text: str, key: str = "") -> ComposeError:
        return ComposeError(Location(self._file, line, key).describe(text))
