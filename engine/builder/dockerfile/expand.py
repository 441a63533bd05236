"""Expand the words of a Dockerfile instruction: replace variables, and remove quotes.

Source:  the Dockerfile reference, "Environment replacement"; error messages are BuildKit's.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cache
from typing import TYPE_CHECKING

from engine.builder.dockerfile.budget import ExpansionBudget
from engine.builder.dockerfile.words import BACKSLASH
from skep.api.errors import InvalidArgument

if TYPE_CHECKING:
    import re2

_NAME = re.compile(r"[0-9]+|[@*#?$!-]|\w+")
_PATTERN_OVERHEAD_CHARS = 8  # the fixed cost of a compiled pattern, in characters
_MAX_GROWTH_CHARS = 1 << 20  # the number of characters that variables may add to one word
_PATTERN_CHAR_BYTES = 512  # estimated memory per character of a compiled pattern
_MAX_DEPTH = 128  # at up to five frames per level, this fits Python's recursion limit


def expand(
    word: str,
    variables: Mapping[str, str],
    escape: str = BACKSLASH,
    *,
    keep_quotes: bool = False,
    undefined: set[str] | None = None,
    budget: ExpansionBudget | None = None,
) -> str:
    """Return the expanded word. Unknown variables expand to "" and are added to `undefined`.

    Syntax:  `$name`, `${name}`, and the shell's `${name:-word}`, also with + and ?, with or
             without the colon; `${name#prefix}`, `##`, `%suffix`, `%%`, `/old/new`, `//old/new`.
    Characters in single quotes and after the escape character are literal. With `keep_quotes`
    quotes are ordinary characters, as in here-documents. Each value is charged to `budget`.
    Errors:  InvalidArgument.
    """
    expander = _Expander(
        word,
        variables,
        escape,
        keep_quotes,
        set() if undefined is None else undefined,
        budget or ExpansionBudget(),
    )
    return expander.read("")


class _Expander:
    """Expands a word in a single pass, from left to right."""

    def __init__(
        self,
        text: str,
        variables: Mapping[str, str],
        escape: str,
        keep_quotes: bool,
        undefined: set[str],
        budget: ExpansionBudget,
    ) -> None:
        self._text = text
        self._variables = variables
        self._escape = escape
        self._quotes = "" if keep_quotes else "\"'"
        self._undefined = undefined
        self._budget = budget
        self._added_chars = 0
        self._position = 0
        self._depth = 0

    def read(self, end: str, *, keep_escapes: bool = False) -> str:
        """Expand the text up to the character `end` ("" for all of it), and consume `end`.

        `keep_escapes` preserves escape characters, for callers that use the result as a pattern.
        """
        plain = _compile_plain_text_pattern(self._escape + self._quotes + end)
        parts: list[str] = []
        while True:
            parts.append(self._consume(plain))
            char = self._next_char()
            if char == end:
                return "".join(parts)
            if char == "":
                raise self._error(f"syntax error: missing '{end}'")
            if char == "'":
                parts.append(self._read_single_quoted())
            elif char == '"':
                parts.append(self._read_double_quoted(keep_escapes))
            elif char == "$":
                parts.append(self._read_variable())
            else:
                parts.append((char if keep_escapes else "") + self._next_char())

    def _consume(self, pattern: re.Pattern[str]) -> str:
        match = pattern.match(self._text, self._position)
        assert match is not None  # the pattern also matches the empty string
        self._position = match.end()
        return match[0]

    def _next_char(self) -> str:
        char = self._text[self._position : self._position + 1]
        self._position += len(char)
        return char

    def _read_single_quoted(self) -> str:
        text = self._consume(_compile_plain_text_pattern("'", expands_variables=False))
        if not self._next_char():
            raise self._error("unexpected end of statement while looking for matching single-quote")
        return text

    def _read_double_quoted(self, keep_escapes: bool) -> str:
        """Expand a double-quoted string. Only `"`, `$` and the escape character can be escaped."""
        plain = _compile_plain_text_pattern(self._escape + '"')
        parts: list[str] = []
        while True:
            parts.append(self._consume(plain))
            char = self._next_char()
            if char == '"':
                return "".join(parts)
            if char == "":
                raise self._error(
                    "unexpected end of statement while looking for matching double-quote"
                )
            if char == "$":
                parts.append(self._read_variable())
            else:
                escaped = self._next_char()
                is_escaped = escaped in {'"', "$", self._escape} and not keep_escapes
                parts.append(escaped if is_escaped else char + escaped)

    def _read_variable(self) -> str:
        is_braced = self._text.startswith("{", self._position)
        name = _NAME.match(self._text, self._position + is_braced)
        if name is None:
            if is_braced:
                raise self._error("syntax error: bad substitution")
            return "$"
        self._position = name.end()
        value = self._variables.get(name[0])
        if value is None:
            self._undefined.add(name[0])
        self._budget.charge_strings([value or ""])
        if self._depth == _MAX_DEPTH:
            raise InvalidArgument("substitutions are nested too deeply")
        self._depth += 1
        expanded = self._apply_modifier(name[0], value) if is_braced else value or ""
        self._depth -= 1
        self._added_chars += len(expanded)
        if self._added_chars > _MAX_GROWTH_CHARS + len(self._text):
            raise self._error(
                f"the result is too long: variables may add {_MAX_GROWTH_CHARS >> 20} MiB"
            )
        return expanded

    def _apply_modifier(self, name: str, value: str | None) -> str:
        """Read the rest of `${name...}` up to the closing brace, and return its value."""
        modifier = self._next_char()
        match modifier:
            case "}":
                return value or ""
            case "#" | "%":
                trim = trim_prefix if modifier == "#" else trim_suffix
                pattern = self.read("}", keep_escapes=True)
                greedy = pattern.startswith(modifier)
                self._budget.charge(_PATTERN_CHAR_BYTES * (len(pattern) + _PATTERN_OVERHEAD_CHARS))
                return trim(value or "", pattern[greedy:], greedy=greedy)
            case "/":
                if replace_all := self._text.startswith("/", self._position):
                    self._position += 1
                pattern = self.read("/", keep_escapes=True)
                replacement = self.read("}", keep_escapes=True)
                self._budget.charge(_PATTERN_CHAR_BYTES * (len(pattern) + _PATTERN_OVERHEAD_CHARS))
                return replace_glob(
                    value or "", pattern, replacement, self._budget, replace_all=replace_all
                )
            case ":" if self._text[self._position : self._position + 1] in {"-", "+", "?"}:
                return self._apply_conditional(name, value or None, self._next_char(), "empty")
            case "-" | "+" | "?":
                return self._apply_conditional(name, value, modifier, "unset")
            case "":
                raise self._error("syntax error: missing '}'")
        raise self._error(f"unsupported modifier ({modifier}) in substitution")

    def _apply_conditional(self, name: str, value: str | None, modifier: str, state: str) -> str:
        word = self.read("}")
        if modifier == "+":
            return "" if value is None else word
        if value is None and modifier == "?":
            raise self._error(f"{name}: {word or f'is not allowed to be {state}'}")
        return word if value is None else value

    def _error(self, reason: str) -> InvalidArgument:
        return InvalidArgument(f'failed to process "{self._text[:200]}": {reason}')


@cache
def _compile_plain_text_pattern(special: str, *, expands_variables: bool = True) -> re.Pattern[str]:
    """Return a pattern that matches a run of ordinary characters."""
    chars = re.escape(special + "$" * expands_variables)
    return re.compile(f"[^{chars}]*")


# Match shell glob patterns in variable substitutions, such as `${name#pattern}`.
#
# `*` matches any text, `?` matches any character, and a backslash escapes the next character.
#
# Patterns are untrusted input, so they are matched with RE2: the `re` module can take exponential
# time.


def trim_prefix(value: str, pattern: str, *, greedy: bool) -> str:
    """Remove the shortest prefix that matches the pattern, or the longest if `greedy`."""
    match = _compile(_tokenize(pattern), greedy=greedy).match(value)
    return value[match.end() :] if match else value


def trim_suffix(value: str, pattern: str, *, greedy: bool) -> str:
    """Remove the shortest suffix that matches the pattern, or the longest if `greedy`."""
    tokens = _tokenize(pattern)[::-1]
    match = _compile(tokens, greedy=greedy).match(value[::-1])
    return value[: len(value) - match.end()] if match else value


def replace_glob(
    value: str, pattern: str, replacement: str, budget: ExpansionBudget, *, replace_all: bool
) -> str:
    """Replace the first match of a pattern in `value`, or every match if `replace_all` is set.

    Errors:  InvalidArgument, BudgetExceeded.
    """

    def substitute(_: object) -> str:
        # Charge three empty strings as well, to cover the objects that each match allocates.
        budget.charge_strings([replacement, "", "", ""])
        return replacement

    compiled = _compile(_tokenize(pattern), greedy=True)
    return str(compiled.sub(substitute, value, 0 if replace_all else 1))


def _tokenize(pattern: str) -> list[str]:
    """Split a pattern into characters; an escaped character keeps its backslash."""
    chars = iter(pattern)
    return [char + next(chars, "") if char == "\\" else char for char in chars]


def _compile(tokens: list[str], *, greedy: bool) -> re2._Regexp:
    import re2  # noqa: PLC0415 - its C++ library uses 3 MB of memory

    wildcards = {"*": ".*" if greedy else ".*?", "?": "."}
    text = "".join(wildcards.get(token) or re2.escape(token[-1]) for token in tokens)
    options = re2.Options()
    options.log_errors = False
    options.dot_nl = True
    try:
        return re2.compile(text, options)
    except (re2.error, UnicodeEncodeError):
        message = f"invalid pattern ({''.join(tokens)[:64]}) in substitution"
        raise InvalidArgument(message) from None
