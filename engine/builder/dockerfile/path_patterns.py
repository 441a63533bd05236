"""Patterns of paths as `.dockerignore`, `--exclude` and `--parents` have them.

`*` and `?` stop at a slash, `**` does not; `!` takes back what patterns before it matched; a
pattern that matches a directory covers all that is in it. The last match decides.
Source:  the Dockerfile reference.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterable
from itertools import groupby, islice

import re2

from api.errors import InvalidArgument
from engine.builder.dockerfile.wildcards import Expression, translate

_PATTERNS = 20_000
_EXCEPTIONS = 2_500
_WILDCARDS = 30_000  # RE2 needs up to a kilobyte for each
# Matches nothing in a path. It keeps RE2 from building one-pass tables, which are very large.
_AMBIGUOUS = r"(?:\x00*\x00)?"
_MAX_LENGTH = 4096  # as of a path
_AT_ONCE = 200  # patterns in one expression, which RE2 holds in a few megabytes


class PathPatterns:
    """Patterns in order, compiled. Paths are relative and clean: `a/b`."""

    def __init__(self, patterns: Iterable[str]) -> None:
        """Compile patterns; empty ones are passed over. Errors: InvalidArgument."""
        paths = list(islice((each for each in map(_read, patterns) if each[1]), _PATTERNS + 1))
        if len(paths) > _PATTERNS:
            raise InvalidArgument(f"more than {_PATTERNS} patterns of paths")
        if any(len(path) > _MAX_LENGTH for _, path in paths):
            raise InvalidArgument(f"a pattern of paths is longer than {_MAX_LENGTH} characters")
        if sum(not is_match for is_match, _ in paths) > _EXCEPTIONS:
            raise InvalidArgument(f"more than {_EXCEPTIONS} patterns of paths begin with !")
        if sum(path.count(sign) for _, path in paths for sign in "*?[-") > _WILDCARDS:
            raise InvalidArgument(f"patterns of paths have more than {_WILDCARDS} wildcards")
        found = [(is_match, _translated(path)) for is_match, path in paths]
        self._groups: list[tuple[bool, Expression]] = [
            (is_match, expression)
            for is_match, group in groupby(found, key=lambda each: each[0])
            for expression in _compiled([text for _, text in group])
        ][::-1]
        self._all = _compiled([text for _, text in found]) if len(self._groups) > 1 else None

    def __bool__(self) -> bool:
        """Tell whether there is any pattern."""
        return bool(self._groups)

    def __contains__(self, path: object) -> bool:
        """Tell whether a path is matched."""
        return self.matches(str(path))

    @property
    def takes_back(self) -> bool:
        """Tell whether something in a matched directory may not match."""
        return any(not is_match for is_match, _ in self._groups)

    def matches(self, path: str) -> bool:
        """Tell whether a path is matched, be it by its own name or by a directory above it."""
        if self._all is not None and not any(each.matches(path) for each in self._all):
            return False  # as for most paths, and without going through the groups
        for is_match, expression in self._groups:
            if expression.matches(path):
                return is_match
        return False


def _compiled(texts: list[str]) -> list[Expression]:
    parts = (texts[at : at + _AT_ONCE] for at in range(0, len(texts), _AT_ONCE))
    try:
        return [Expression(f"{_AMBIGUOUS}(?:{'|'.join(part)})(?:/.*)?") for part in parts]
    except re2.error:
        raise InvalidArgument("the patterns of paths are too long") from None


def _translated(path: str) -> str:
    """Return a pattern as a regular expression. `**.log` is any name with that end, as in moby."""
    end = path.removeprefix("**")
    if end != path and not end.startswith("/") and not set("*?[\\") & set(end):
        return f".*{re2.escape(end)}"
    return translate(path, crosses=True)


def _read(pattern: str) -> tuple[bool, str]:
    """Return whether a pattern matches or takes back, and its clean path; "" for none."""
    text = pattern.strip()
    is_match = not text.startswith("!")
    text = text.removeprefix("!").strip()
    if not text:
        if not is_match:
            raise InvalidArgument('illegal exclusion pattern: "!"')
        return True, ""
    return is_match, posixpath.normpath("/" + text).lstrip("/") or "."
