"""Wildcards in paths: `*`, `?`, `[a-z]`, `[^a-z]`, and backslash escapes.

Source:  Go's `filepath.Match`, which Dockerfiles use.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from importlib.util import find_spec
from typing import Any

from skep.api.errors import InvalidArgument

# Only a client lacks it, and a client matches only its own user's patterns.
HAS_RE2 = find_spec("re2") is not None


class BadPattern(InvalidArgument):
    """A pattern has an unclosed bracket, an empty range or a trailing backslash."""

    def __init__(self, pattern: str) -> None:
        super().__init__(f"syntax error in pattern {pattern!r}")


class Regex:
    """A compiled expression. On nodes, RE2 matches it in linear time for any pattern."""

    __slots__ = ("_compiled",)

    def __init__(self, text: str) -> None:
        """Compile an expression. Errors: InvalidArgument if it is too large."""
        self._compiled = _compile_with_re2(text) if HAS_RE2 else re.compile(text, re.DOTALL)

    def matches(self, text: str) -> bool:
        """Return whether the whole text matches."""
        try:
            return self._compiled.fullmatch(text) is not None
        except UnicodeEncodeError:  # a file name that is not valid UTF-8
            return self._compiled.fullmatch(text.encode(errors="replace").decode()) is not None


def _compile_with_re2(text: str) -> Any:
    import re2  # noqa: PLC0415 - its C++ library uses 3 MB of memory

    options = re2.Options()
    options.log_errors = False
    options.dot_nl = True
    try:
        return re2.compile(text, options)
    except re2.error:
        raise InvalidArgument("the path patterns are too long") from None


def has_wildcards(text: str) -> bool:
    """Return whether a path is a pattern."""
    chars = iter(text)
    return any(char in "*?[" or (char == "\\" and next(chars, None) is None) for char in chars)


def unescape(text: str) -> str:
    """Remove the backslash escapes from a path that has no wildcards."""
    chars = iter(text)
    return "".join(next(chars, "") if char == "\\" else char for char in chars)


def escape_wildcards(name: str) -> str:
    """Return the pattern that matches exactly this name."""
    return "".join(f"\\{char}" if char in "*?[\\" else char for char in name)


def translate_to_regex(pattern: str, *, allow_double_star: bool = False) -> str:
    """Translate a pattern to a regular expression.

    With `allow_double_star`, `**` matches zero or more directories.
    Errors:  BadPattern.
    """
    scanner = _Scanner(pattern)
    parts = []
    for char in scanner:
        if char == "*":
            parts.append(_translate_star(scanner, allow_double_star=allow_double_star))
        elif char == "?":
            parts.append("[^/]")
        elif char == "[":
            parts.append(_translate_class(scanner))
        else:
            parts.append(re.escape(scanner.next_char() if char == "\\" else char))
    return "".join(parts)


class _Scanner:
    """Iterates over the characters of a pattern, with one character of lookahead."""

    def __init__(self, pattern: str) -> None:
        self.pattern = pattern
        self._position = 0

    def __iter__(self) -> Iterator[str]:
        while self._position < len(self.pattern):
            self._position += 1
            yield self.pattern[self._position - 1]

    def skip(self, char: str) -> bool:
        """Consume the next character if it equals `char`."""
        is_next = self.pattern.startswith(char, self._position)
        self._position += is_next
        return is_next

    def is_at_end(self) -> bool:
        return self._position == len(self.pattern)

    def next_char(self) -> str:
        """Consume and return the next character. Errors: BadPattern at the end of the pattern."""
        if self.is_at_end():
            raise BadPattern(self.pattern)
        self._position += 1
        return self.pattern[self._position - 1]


def _translate_star(scanner: _Scanner, *, allow_double_star: bool) -> str:
    if not (allow_double_star and scanner.skip("*")):
        return "[^/]*"
    scanner.skip("/")
    return ".*" if scanner.is_at_end() else "(?:.*/)?"


def _translate_class(scanner: _Scanner) -> str:
    negation = "^" if scanner.skip("^") else ""
    ranges: list[str] = []
    while not (ranges and scanner.skip("]")):
        first = _read_range_bound(scanner)
        last = _read_range_bound(scanner) if scanner.skip("-") else first
        if last < first:
            raise BadPattern(scanner.pattern)
        ranges.append(f"{re.escape(first)}-{re.escape(last)}")
    return f"[{negation}{''.join(ranges)}]"


def _read_range_bound(scanner: _Scanner) -> str:
    char = scanner.next_char()
    if char in "-]":
        raise BadPattern(scanner.pattern)
    return scanner.next_char() if char == "\\" else char
