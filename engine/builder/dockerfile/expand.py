"""Expand the words of a Dockerfile instruction: replace variables, and remove quotes.

Source:  the Dockerfile reference, "Environment replacement"; error messages are BuildKit's.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cache

from api.errors import InvalidArgument
from engine.builder.dockerfile.budget import ExpansionBudget
from engine.builder.dockerfile.glob import replace_glob, without_prefix, without_suffix
from engine.builder.dockerfile.words import BACKSLASH

_NAME = re.compile(r"[0-9]+|[@*#?$!-]|\w+")
_GROWTH = 1 << 20  # characters that variables may add to a word: each ENV could double them
_PATTERN_BYTES = 512  # for each character of a compiled pattern


def expand(
    word: str,
    variables: Mapping[str, str],
    escape: str = BACKSLASH,
    *,
    keeps_quotes: bool = False,
    undefined: set[str] | None = None,
    budget: ExpansionBudget | None = None,
) -> str:
    """Return the expanded word. An unknown variable is empty, and its name is added to `undefined`.

    Shape:   `$name`, `${name}`, and the shell's `${name:-other}`, also with + and ?, with or
             without the colon; `${name#start}`, `##`, `%end`, `%%`, `/old/new`, `//old/new`.
    Characters in single quotes and after the escape character are literal. With `keeps_quotes`
    quotes are ordinary characters, as in here-documents. `budget` counts the values that are read.
    Errors:  InvalidArgument.
    """
    reader = _Reader(
        word,
        variables,
        escape,
        keeps_quotes,
        set() if undefined is None else undefined,
        budget or ExpansionBudget(),
    )
    try:
        return reader.read("")
    except RecursionError:
        raise InvalidArgument("substitutions nest too deep") from None


class _Reader:
    """Reads a word once, from left to right."""

    def __init__(
        self,
        text: str,
        variables: Mapping[str, str],
        escape: str,
        keeps_quotes: bool,
        undefined: set[str],
        budget: ExpansionBudget,
    ) -> None:
        self._text = text
        self._variables = variables
        self._escape = escape
        self._quotes = "" if keeps_quotes else "\"'"
        self._undefined = undefined
        self._budget = budget
        self._growth = 0
        self._at = 0

    def read(self, end: str, *, keeps_escapes: bool = False) -> str:
        """Return the text before the character `end`, "" for all, and skip that character.

        With `keeps_escapes` escape characters stay, for callers that read the result as a pattern.
        """
        plain = _plain(self._escape + self._quotes + end)
        found: list[str] = []
        while True:
            found.append(self._take(plain))
            letter = self._next()
            if letter == end:
                return "".join(found)
            if letter == "":
                raise self._error(f"syntax error: missing '{end}'")
            if letter == "'":
                found.append(self._literal())
            elif letter == '"':
                found.append(self._quoted(keeps_escapes))
            elif letter == "$":
                found.append(self._variable())
            else:
                found.append((letter if keeps_escapes else "") + self._next())

    def _take(self, pattern: re.Pattern[str]) -> str:
        found = pattern.match(self._text, self._at)
        assert found is not None  # the pattern also matches an empty text
        self._at = found.end()
        return found[0]

    def _next(self) -> str:
        letter = self._text[self._at : self._at + 1]
        self._at += len(letter)
        return letter

    def _literal(self) -> str:
        found = self._take(_plain("'", knows_variables=False))
        if not self._next():
            raise self._error("unexpected end of statement while looking for matching single-quote")
        return found

    def _quoted(self, keeps_escapes: bool) -> str:
        """Return a text in double quotes; only these, $ and the escape character can be escaped."""
        plain = _plain(self._escape + '"')
        found: list[str] = []
        while True:
            found.append(self._take(plain))
            letter = self._next()
            if letter == '"':
                return "".join(found)
            if letter == "":
                raise self._error(
                    "unexpected end of statement while looking for matching double-quote"
                )
            if letter == "$":
                found.append(self._variable())
            else:
                escaped = self._next()
                is_escaped = escaped in {'"', "$", self._escape} and not keeps_escapes
                found.append(escaped if is_escaped else letter + escaped)

    def _variable(self) -> str:
        is_braced = self._text.startswith("{", self._at)
        name = _NAME.match(self._text, self._at + is_braced)
        if name is None:
            if is_braced:
                raise self._error("syntax error: bad substitution")
            return "$"
        self._at = name.end()
        value = self._variables.get(name[0])
        if value is None:
            self._undefined.add(name[0])
        self._budget.spend_on([value or ""])
        found = self._modified(name[0], value) if is_braced else value or ""
        self._growth += len(found)
        if self._growth > _GROWTH + len(self._text):
            raise self._error(f"the result is too long: variables may add {_GROWTH >> 20} MiB")
        return found

    def _modified(self, name: str, value: str | None) -> str:
        """Return the value of `${name` with the rest up to its brace."""
        modifier = self._next()
        match modifier:
            case "}":
                return value or ""
            case "#" | "%":
                cut = without_prefix if modifier == "#" else without_suffix
                pattern = self.read("}", keeps_escapes=True)
                is_longest = pattern.startswith(modifier)
                self._budget.spend(_PATTERN_BYTES * (len(pattern) + 8))
                return cut(value or "", pattern[is_longest:], is_longest=is_longest)
            case "/":
                if is_all := self._text.startswith("/", self._at):
                    self._at += 1
                pattern = self.read("/", keeps_escapes=True)
                other = self.read("}", keeps_escapes=True)
                self._budget.spend(_PATTERN_BYTES * (len(pattern) + 8))
                return replace_glob(value or "", pattern, other, self._budget, is_all=is_all)
            case ":" if self._text[self._at : self._at + 1] in {"-", "+", "?"}:
                return self._conditional(name, value or None, self._next(), "empty")
            case "-" | "+" | "?":
                return self._conditional(name, value, modifier, "unset")
            case "":
                raise self._error("syntax error: missing '}'")
        raise self._error(f"unsupported modifier ({modifier}) in substitution")

    def _conditional(self, name: str, value: str | None, modifier: str, state: str) -> str:
        other = self.read("}")
        if modifier == "+":
            return "" if value is None else other
        if value is None and modifier == "?":
            raise self._error(f"{name}: {other or f'is not allowed to be {state}'}")
        return other if value is None else value

    def _error(self, reason: str) -> InvalidArgument:
        return InvalidArgument(f'failed to process "{self._text[:200]}": {reason}')


@cache
def _plain(special: str, *, knows_variables: bool = True) -> re.Pattern[str]:
    """Return the pattern of a text without special characters."""
    letters = re.escape(special + "$" * knows_variables)
    return re.compile(f"[^{letters}]*")
