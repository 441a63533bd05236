"""Wildcards of paths: `*`, `?`, `[a-z]`, `[^a-z]`, and a backslash before a letter meant as such.

Source:  Go's `filepath.Match`, by which Dockerfiles are read.
"""

from __future__ import annotations

from collections.abc import Iterator

import re2

from api.errors import InvalidArgument

_OPTIONS = re2.Options()
_OPTIONS.log_errors = False
_OPTIONS.dot_nl = True


class BadPattern(InvalidArgument):
    """A pattern has an open bracket, an empty range or nothing behind its backslash."""

    def __init__(self, pattern: str) -> None:
        super().__init__(f"syntax error in pattern {pattern!r}")


class Expression:
    """A compiled pattern; matching takes time linear in the text, whatever the pattern is."""

    __slots__ = ("_compiled",)

    def __init__(self, text: str) -> None:
        self._compiled = re2.compile(text, _OPTIONS)

    def matches(self, text: str) -> bool:
        """Tell whether all of a text is matched."""
        try:
            return self._compiled.fullmatch(text) is not None
        except UnicodeEncodeError:  # a name that is no UTF-8
            return self._compiled.fullmatch(text.encode(errors="replace").decode()) is not None


def has_wildcards(text: str) -> bool:
    """Tell whether a path is a pattern."""
    letters = iter(text)
    return any(
        letter in "*?[" or (letter == "\\" and next(letters, None) is None) for letter in letters
    )


def plain(text: str) -> str:
    """Return a path without wildcards as the name that it means."""
    letters = iter(text)
    return "".join(next(letters, "") if letter == "\\" else letter for letter in letters)


def escaped(name: str) -> str:
    """Return a name as the pattern that means it."""
    return "".join(f"\\{letter}" if letter in "*?[\\" else letter for letter in name)


def translate(pattern: str, *, crosses: bool = False) -> str:
    """Return a pattern as a regular expression.

    `crosses` gives `**` its meaning: any number of directories, none too.
    Errors:  BadPattern.
    """
    letters = _Letters(pattern)
    found = []
    for letter in letters:
        if letter == "*":
            found.append(_stars(letters, crosses=crosses))
        elif letter == "?":
            found.append("[^/]")
        elif letter == "[":
            found.append(_class(letters))
        else:
            found.append(re2.escape(letters.escaped() if letter == "\\" else letter))
    return "".join(found)


class _Letters:
    """The letters of a pattern, with a look at the next one."""

    def __init__(self, pattern: str) -> None:
        self.pattern = pattern
        self._at = 0

    def __iter__(self) -> Iterator[str]:
        while self._at < len(self.pattern):
            self._at += 1
            yield self.pattern[self._at - 1]

    def skip(self, letter: str) -> bool:
        """Pass over a letter if it is the next one."""
        is_next = self.pattern.startswith(letter, self._at)
        self._at += is_next
        return is_next

    def is_at_end(self) -> bool:
        return self._at == len(self.pattern)

    def escaped(self) -> str:
        """Return the next letter, which must be there."""
        if self.is_at_end():
            raise BadPattern(self.pattern)
        self._at += 1
        return self.pattern[self._at - 1]


def _stars(letters: _Letters, *, crosses: bool) -> str:
    if not (crosses and letters.skip("*")):
        return "[^/]*"
    letters.skip("/")
    return ".*" if letters.is_at_end() else "(?:.*/)?"


def _class(letters: _Letters) -> str:
    sign = "^" if letters.skip("^") else ""
    ranges: list[str] = []
    while not (ranges and letters.skip("]")):
        first = _bound(letters)
        last = _bound(letters) if letters.skip("-") else first
        if last < first:
            raise BadPattern(letters.pattern)
        ranges.append(f"{re2.escape(first)}-{re2.escape(last)}")
    return f"[{sign}{''.join(ranges)}]"


def _bound(letters: _Letters) -> str:
    letter = letters.escaped()
    if letter in "-]":
        raise BadPattern(letters.pattern)
    return letters.escaped() if letter == "\\" else letter
