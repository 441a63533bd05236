"""Find a route by method and path, without trying every pattern."""

from __future__ import annotations

import re
from typing import Generic, TypeVar

T = TypeVar("T")

_PARAMETER = re.compile(r"\{(\w+)(?::(\w+))?\}")


class RouteIndex(Generic[T]):
    """Maps routes to values. `{name}` matches one segment, and `{name:path}` any number.

    A path without parameters takes precedence, then a path whose last segment is literal. The first
    segment must be literal.
    """

    def __init__(self) -> None:
        self._exact: dict[tuple[str, str], T] = {}
        # By method, first segment, and last segment or None.
        self._patterns: dict[tuple[str, str, str | None], list[tuple[re.Pattern[str], T]]] = {}

    def add(self, method: str, path: str, value: T) -> None:
        """Add a route. Of two equal routes, the first wins."""
        if "{" not in path:
            self._exact.setdefault((method, path), value)
            return
        last = path.rpartition("/")[2]
        key = method, get_prefix(path), None if "{" in last else last
        self._patterns.setdefault(key, []).append((_compile(path), value))

    def find(self, method: str, path: str) -> tuple[T, dict[str, str]] | None:
        """Return the value of the matching route and its path parameters, or None."""
        value = self._exact.get((method, path))
        if value is not None:
            return value, {}
        prefix = get_prefix(path)
        for last in (path.rpartition("/")[2], None):
            for pattern, value in self._patterns.get((method, prefix, last), ()):
                if match := pattern.fullmatch(path):
                    return value, match.groupdict()
        return None


def get_prefix(path: str) -> str:
    """Return a path's first segment."""
    return path[1:].partition("/")[0]


def list_parameters(path: str) -> list[str]:
    """Return the names of a route's path parameters."""
    return [parameter[1] for parameter in _PARAMETER.finditer(path)]


def _compile(path: str) -> re.Pattern[str]:
    def to_group(parameter: re.Match[str]) -> str:
        return f"(?P<{parameter[1]}>{'.*' if parameter[2] == 'path' else '[^/]+'})"

    return re.compile(_PARAMETER.sub(to_group, path.replace(".", r"\.")))
