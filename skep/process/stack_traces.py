"""Take the end of a program's output without losing the error above a long stack trace."""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import groupby
from typing import Final

SEARCHED_LINES: Final = 200
"""How many of a log's last lines to read for `take_last_lines`."""

# An indented line, or a frame as PHP, Ruby's rake and Go print it.
_FRAME: Final = re.compile(r"\s+\S|#\d+ |[^\s:]+:\d+:in |[\w./-]+\.[\w.(*)]+\([^:()]*\)$")
_SEARCHED_CHARACTERS: Final = 400
# The innermost frame comes first in most languages, and last in Python.
_FRAMES_AT_EACH_END: Final = 2


def is_frame(line: str) -> bool:
    """Return whether a line looks like a part of a stack trace."""
    return _FRAME.match(line[:_SEARCHED_CHARACTERS]) is not None


def take_last_lines(lines: Sequence[str], count: int) -> list[str]:
    """Return the last `count` lines. If there are more, first shorten each stack trace."""
    if len(lines) <= count:
        return [*lines]
    kept: list[str] = []
    for is_trace, group in groupby(lines[-SEARCHED_LINES:], is_frame):
        run = [*group]
        omitted = len(run) - 2 * _FRAMES_AT_EACH_END
        if is_trace and omitted > 1:
            run[_FRAMES_AT_EACH_END:-_FRAMES_AT_EACH_END] = [f"    ... {omitted} more lines"]
        kept += run
    return kept[-count:]
