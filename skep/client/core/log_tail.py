"""Reduce the last lines of each task to the last lines of each service."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from skep.api.types.monitoring.logs import StackLogLine


def skip_surplus(
    lines: Iterable[StackLogLine], backlog: Sequence[StackLogLine], count: int
) -> Iterator[StackLogLine]:
    """Yield `lines`, except those that precede their service's last `count` lines in `backlog`.

    Lines are matched by identity instead of time, so a node with a slow clock loses no new line.
    """
    remaining = Counter(line.Service for line in backlog)
    surplus: Counter[tuple[str, ...]] = Counter()
    for line in backlog:
        if remaining[line.Service] > count:
            remaining[line.Service] -= 1
            surplus[_identify(line)] += 1
    for line in lines:
        if surplus[_identify(line)]:
            surplus[_identify(line)] -= 1
        else:
            yield line


def _identify(line: StackLogLine) -> tuple[str, ...]:
    return line.TaskID, line.Time, line.Stream, line.Text
