"""Shell patterns in substitutions: `*` matches any text, `?` any character; a backslash escapes.

RE2 matches them: a pattern comes from a client, and Python's `re` can take exponential time.
"""

from __future__ import annotations

import re2

from api.errors import InvalidArgument
from engine.builder.dockerfile.budget import ExpansionBudget


def without_prefix(value: str, pattern: str, *, is_longest: bool) -> str:
    """Return a value without the shortest or longest prefix that matches the pattern."""
    found = _compiled(_letters(pattern), is_longest=is_longest).match(value)
    return value[found.end() :] if found else value


def without_suffix(value: str, pattern: str, *, is_longest: bool) -> str:
    """Return a value without the shortest or longest suffix that matches the pattern."""
    letters = _letters(pattern)[::-1]
    found = _compiled(letters, is_longest=is_longest).match(value[::-1])
    return value[: len(value) - found.end()] if found else value


def replace_glob(
    value: str, pattern: str, other: str, budget: ExpansionBudget, *, is_all: bool
) -> str:
    """Return a value with the first match of a pattern replaced, or all matches.

    Errors:  InvalidArgument, BudgetExceeded.
    """

    def replacement(_: object) -> str:
        budget.spend_on([other, "", "", ""])  # a match costs a few objects besides the text
        return other

    compiled = _compiled(_letters(pattern), is_longest=True)
    return str(compiled.sub(replacement, value, 0 if is_all else 1))


def _letters(pattern: str) -> list[str]:
    """Return a pattern's characters, escaped ones with their backslash."""
    letters = iter(pattern)
    return [letter + next(letters, "") if letter == "\\" else letter for letter in letters]


def _compiled(letters: list[str], *, is_longest: bool) -> re2._Regexp:
    signs = {"*": ".*" if is_longest else ".*?", "?": "."}
    text = "".join(signs.get(letter) or re2.escape(letter[-1]) for letter in letters)
    options = re2.Options()
    options.log_errors = False
    options.dot_nl = True
    try:
        return re2.compile(text, options)
    except (re2.error, UnicodeEncodeError):
        message = f"invalid pattern ({''.join(letters)[:64]}) in substitution"
        raise InvalidArgument(message) from None
