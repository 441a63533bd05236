"""Choose the few lines of a task's log that are most likely to explain a finding."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final

from skep.process.stack_traces import is_frame

MAX_LINES: Final = 5

_MAX_ERROR_LINES: Final = 3
_SEARCHED_BYTES: Final = 400
_ERROR: Final = re.compile(
    rb"error|exception|fatal|panic|fail|critical|refused|denied|cannot|can't|could not|unable"
    rb"|no space|not found|no such|invalid|timed? ?out|killed|out of memory"
)
_SLOW: Final = re.compile(rb"slow|timed? ?out|deadline|waiting|\block|too long|took")
# A request in the common log format, or in the short or JSON formats of web frameworks.
_ACCESS: Final = re.compile(
    rb'HTTP/[\d.]+\\?"? [1-5]\d\d\b|\b(?:GET|HEAD|POST|PUT|PATCH|DELETE) /\S* [1-5]\d\d\b'
    rb'|"status(?:_code)?": ?[1-4]\d\d\b'
)
_NUMBER: Final = re.compile(rb"[0-9a-f]*[0-9][0-9a-f]*")


def select_lines(log: bytes, stderr: bytes, *, has_ended: bool, is_slow: bool = False) -> bytes:
    """Return up to `MAX_LINES` lines of a log, in their order, and without repetitions.

    A task that has ended shows its last errors and its last lines. A running task shows its last
    errors; without any, its last lines of the standard error, or else its last lines.

    stderr:   the part of `log` that was written to the standard error.
    is_slow:  look for lines about slow operations first.
    """
    lines = [line for line in log.splitlines() if line.strip()]
    heads = [line[:_SEARCHED_BYTES] for line in lines]
    newest_first = range(len(lines) - 1, -1, -1)
    messages = [index for index in newest_first if not _ACCESS.search(heads[index])]
    # Frames may name classes such as `ErrorHandler`, and would crowd the error out. The first
    # indented line stays, since some programs print the error's message there.
    frames = {index for index, head in enumerate(heads) if is_frame(head.decode(errors="replace"))}
    texts = [index for index in messages if not {index - 1, index} <= frames]
    errors: list[int] = []
    for pattern in (_SLOW, _ERROR) if is_slow else (_ERROR,):
        errors = errors or [index for index in texts if pattern.search(heads[index].lower())]
    if has_ended:
        chosen = [*_take_distinct(heads, errors)[:_MAX_ERROR_LINES], *(messages or newest_first)]
    else:
        stderr_lines = set(stderr.splitlines())
        from_stderr = [index for index in messages if lines[index] in stderr_lines]
        chosen = errors or from_stderr or [*newest_first]
    return b"\n".join(lines[index] for index in sorted(_take_distinct(heads, chosen)))


def _take_distinct(lines: Sequence[bytes], indexes: Iterable[int]) -> list[int]:
    """Return the first `MAX_LINES` indexes whose lines differ in more than their numbers."""
    taken: dict[bytes, int] = {}
    for index in indexes:
        taken.setdefault(_NUMBER.sub(b"0", lines[index]), index)
        if len(taken) == MAX_LINES:
            break
    return [*taken.values()]
