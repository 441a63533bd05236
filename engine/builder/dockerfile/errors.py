"""Build errors that point to lines of the Dockerfile, and their "did you mean" suggestions."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from engine.builder.dockerfile.instructions import LineRange
from skep.api.errors import InvalidArgument, NotFound

_UNRELATED_DISTANCE = 3  # words at this edit distance or more are not suggested
_MAX_LENGTH = 64  # the comparison takes quadratic time


class DockerfileError(InvalidArgument):
    """The Dockerfile is invalid, or one of its steps failed.

    `filename` and `source` identify the file; clients print its `lines` below the message.
    """

    def __init__(
        self, message: str, filename: str = "", source: bytes = b"", lines: Sequence[LineRange] = ()
    ) -> None:
        super().__init__(message)
        self.filename = filename
        self.source = source
        self.lines = tuple(lines)


class StepFailed(DockerfileError):
    """The command of a RUN exited with a non-zero code."""

    def __init__(
        self,
        message: str,
        exit_code: int,
        filename: str = "",
        source: bytes = b"",
        lines: Sequence[LineRange] = (),
    ) -> None:
        super().__init__(message, filename, source, lines)
        self.exit_code = exit_code


class NoSuchSource(NotFound):
    """A source path of COPY, ADD or a mount does not exist; `path` is absolute."""

    def __init__(self, path: str) -> None:
        super().__init__(f'"{path}": not found')


def suggest(word: str, options: Iterable[str], prefix: str = "") -> str:
    """Return ` (did you mean OPTION?)` for the most similar option, "" if none is similar.

    `prefix` is prepended to the option.
    """
    if len(word) > _MAX_LENGTH:
        return ""
    candidates = [(_edit_distance(word, option), option) for option in options]
    distance, option = min(candidates, default=(_UNRELATED_DISTANCE, ""))
    return f" (did you mean {prefix}{option}?)" if 0 < distance < _UNRELATED_DISTANCE else ""


def _edit_distance(left: str, right: str) -> int:
    """Return the edit distance between two words, at most `_UNRELATED_DISTANCE`."""
    if abs(len(left) - len(right)) >= _UNRELATED_DISTANCE:
        return _UNRELATED_DISTANCE
    row = list(range(len(right) + 1))
    for row_number, left_char in enumerate(left, 1):
        previous, row = row, [row_number]
        for column, right_char in enumerate(right):
            substitution = previous[column] + (left_char != right_char)
            row.append(min(previous[column + 1] + 1, row[column] + 1, substitution))
        if min(row) >= _UNRELATED_DISTANCE:
            return _UNRELATED_DISTANCE
    return min(row[-1], _UNRELATED_DISTANCE)
