"""The input (`Value`) and output (`Section`) of the readers that parse a compose file."""

from __future__ import annotations

import ntpath
import posixpath
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import PurePath, PureWindowsPath
from typing import Any, Self

from skep.client.compose.core.interpolation import interpolate, interpolate_as_docker
from skep.client.compose.core.report import InvalidValue, Location, Report
from skep.client.compose.core.scalars import Scalar, resolve_scalar
from skep.client.compose.core.yaml_nodes import Node


@dataclass(frozen=True, slots=True)
class Scope:
    """The base directory for a file's relative paths, and the variables for its interpolation."""

    directory: PurePath
    variables: Mapping[str, str]

    def resolve_path(self, path: str) -> str:
        """Return the absolute form of a path, which may start with `~`. Errors: InvalidValue."""
        if path.startswith("~"):
            home = self.variables.get("HOME") or self.variables.get("USERPROFILE")
            if not home:
                raise InvalidValue("cannot expand ~, because the variable HOME is not set")
            path = home + path[1:]
        # A bind mount names a path on a node, whose system may differ from the client's.
        if path.startswith("/") or PureWindowsPath(path).is_absolute():
            return path
        if isinstance(self.directory, PureWindowsPath):
            return ntpath.normpath(self.directory / path)
        return posixpath.normpath(self.directory / path)


@dataclass(slots=True)
class Value:
    """A YAML node with its location in the file. Each alias of an anchor gets its own Value."""

    node: Node
    location: Location
    scope: Scope
    report: Report

    @property
    def is_mapping(self) -> bool:
        """Whether the value is a mapping."""
        return isinstance(self.node.content, dict)

    @property
    def is_list(self) -> bool:
        """Whether the value is a list."""
        return isinstance(self.node.content, list)

    @property
    def is_null(self) -> bool:
        """Whether the value is empty, `~` or `null`."""
        return self.node.is_plain and resolve_scalar(str(self.node.content)) is None

    def as_text(self) -> str:
        """Return a scalar as it is written, with variables expanded. Errors: InvalidValue."""
        text = self.node.content
        if isinstance(text, dict):
            raise InvalidValue("must be text, not a mapping: put text with `: ` in quotes")
        if isinstance(text, list):
            raise InvalidValue("must be text, not a list")
        if "$" not in text:
            return text
        expanded = interpolate(text, self.scope.variables, self.location, self.report)
        if self.report.is_compose:
            return expanded
        docker_result = interpolate_as_docker(text, self.scope.variables)
        if docker_result is None or docker_result == expanded:
            return expanded
        self.report.warn_of_dialect(
            self.location, "a - or ? after $NAME starts a default, and a default is taken literally"
        )
        return docker_result

    def as_scalar(self) -> Scalar:
        """Return a scalar with its YAML type. A variable's value is always text."""
        text = self.as_text()
        return resolve_scalar(text) if self.node.is_plain and text == self.node.content else text

    def iterate_items(self) -> Iterator[Value]:
        """Yield the items of a list. Errors: InvalidValue."""
        if not isinstance(self.node.content, list):
            raise InvalidValue("must be a list")
        file, _, key = self.location
        for index, node in enumerate(self.node.content):
            yield Value(node, Location(file, node.line, f"{key}[{index}]"), self.scope, self.report)

    def iterate_entries(self) -> Iterator[tuple[str, Value]]:
        """Yield the keys and values of a mapping; null counts as empty. Errors: InvalidValue."""
        if not isinstance(self.node.content, dict):
            if self.is_null:
                return
            raise InvalidValue("must be a mapping")
        file, _, key = self.location
        prefix = f"{key}." if key else ""
        for name, (line, node) in self.node.content.items():
            yield name, Value(node, Location(file, line, prefix + name), self.scope, self.report)


class Section(dict[str, Any]):
    """A parsed mapping, normalized to Compose's long syntax, with the location of each key.

    item_locations: by key and text, the file of each item of a list that several files have.
    replaced: the keys with `!reset` or `!override`, which discard the value of an earlier file.
    """

    def __init__(self, location: Location, /, **values: Any) -> None:
        super().__init__(values)
        self.location = location
        self.locations: dict[str, Location] = {}
        self.item_locations: dict[tuple[str, str], Location] = {}
        self.replaced: set[str] = set()

    def put(self, key: str, value: Any, location: Location) -> None:
        """Set a key, and record where it is written."""
        self[key] = value
        self.locations[key] = location

    def locate(self, key: str) -> Location:
        """Return the location of a key, falling back to the location of the section."""
        return self.locations.get(key, self.location)

    def locate_item(self, key: str, item: object) -> Location:
        """Return the location of the list that has brought an item."""
        return self.item_locations.get((key, str(item))) or self.locate(key)

    def copy(self) -> Self:
        """Return a shallow copy."""
        copied = type(self)(self.location, **self)
        copied.locations = dict(self.locations)
        copied.item_locations = dict(self.item_locations)
        copied.replaced = set(self.replaced)
        return copied


class Dictionary(Section):
    """A section whose keys the user chooses, such as `services` or `labels`."""


@dataclass(frozen=True, slots=True)
class Unsupported:
    """The value of a key that has no effect. It is reported if it remains after the merge.

    message: the text to report; empty if the value is equivalent to omitting the key.
    """

    message: str = ""
    is_error: bool = False
