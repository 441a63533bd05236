"""Match shell glob patterns in variable substitutions, such as `${name#pattern}`.

`*` matches any text, `?` matches any character, and a backslash escapes the next character.

Patterns are untrusted input, so they are matched with RE2: the `re` module can take exponential
time.
"""

from __future__ import annotations

import re2

from engine.builder.dockerfile.budget import ExpansionBudget
from skep.api.errors import InvalidArgument


def trim_prefix(value: str, pattern: str, *, greedy: bool) -> str:
    """Return a value without the shortest or longest prefix that matches the pattern."""
    match = _compile(_tokenize(pattern), greedy=greedy).match(value)
    return value[match.end() :] if match else value


def trim_suffix(value: str, pattern: str, *, greedy: bool) -> str:
    """Return a value without the shortest or longest suffix that matches the pattern."""
    tokens = _tokenize(pattern)[::-1]
    match = _compile(tokens, greedy=greedy).match(value[::-1])
    return value[: len(value) - match.end()] if match else value


def replace_glob(
    value: str, pattern: str, replacement: str, budget: ExpansionBudget, *, replace_all: bool
) -> str:
    """Return a value with the first match of a pattern replaced, or all matches.

    Errors:  InvalidArgument, BudgetExceeded.
    """

    def substitute(_: object) -> str:
        # The empty strings account for the objects that each match allocates.
        budget.charge_strings([replacement, "", "", ""])
        return replacement

    compiled = _compile(_tokenize(pattern), greedy=True)
    return str(compiled.sub(substitute, value, 0 if replace_all else 1))


def _tokenize(pattern: str) -> list[str]:
    """Split a pattern into characters; an escaped character keeps its backslash."""
    chars = iter(pattern)
    return [char + next(chars, "") if char == "\\" else char for char in chars]


def _compile(tokens: list[str], *, greedy: bool) -> re2._Regexp:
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
