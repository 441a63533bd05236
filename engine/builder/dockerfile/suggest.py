"""Suggestions for misspelt words."""

from __future__ import annotations

from collections.abc import Iterable

_NEAR = 3  # words with this many differences are unrelated
_MAX_LENGTH = 64  # the comparison takes quadratic time


def suggest(word: str, options: Iterable[str], sign: str = "") -> str:
    """Return ` (did you mean OPTION?)` for the most similar option, "" if none is similar.

    `sign` is put before the option.
    """
    if len(word) > _MAX_LENGTH:
        return ""
    near = [(_distance(word, option), option) for option in options]
    distance, option = min(near, default=(_NEAR, ""))
    return f" (did you mean {sign}{option}?)" if 0 < distance < _NEAR else ""


def _distance(one: str, other: str) -> int:
    """Return the edit distance between two words, at most `_NEAR`."""
    if abs(len(one) - len(other)) >= _NEAR:
        return _NEAR
    row = list(range(len(other) + 1))
    for at, letter in enumerate(one, 1):
        last, row = row, [at]
        for column, second in enumerate(other):
            row.append(
                min(last[column + 1] + 1, row[column] + 1, last[column] + (letter != second))
            )
        if min(row) >= _NEAR:
            return _NEAR
    return min(row[-1], _NEAR)
