"""The live table of a deploy, fitted to the terminal."""

from __future__ import annotations

import textwrap
from collections import Counter
from collections.abc import Sequence

from skep.client.core.deploy_progress import DONE_STATES, FAILURE_STATES, ServiceRow, format_elapsed
from skep.client.output.tables import format_table
from skep.client.output.terminal import colored, escape, measure_width, truncate

_HEADINGS = ("SERVICE", "STATE", "TASKS", "TIME", "PROGRESS")
_GAP = 3
_MIN_NAME_WIDTH = 8
_MIN_DETAIL_WIDTH = 12


def format_deploy_table(
    rows: Sequence[ServiceRow], notes: Sequence[str], width: int, height: int | None
) -> list[str]:
    """Return the table and the notes below it. `height` is None if there is no limit.

    A narrow terminal loses columns from the right. A short one shows the services that need
    attention, and counts the others.
    """
    footer = [line for note in notes for line in textwrap.wrap(escape(note), max(width, 1))]
    if not rows:
        return footer[:height]
    if height is None or len(rows) + 1 + len(footer) <= height:
        return [*_format_rows(rows, rows, width), *footer]
    footer = footer[: max(height - 3, 0)]
    room = height - len(footer)
    if len(rows) < room:
        return [*_format_rows(rows, rows, width), *footer]
    ranked = sorted(rows, key=_rank)
    shown, hidden = ranked[: max(room - 2, 0)], ranked[max(room - 2, 0) :]
    counts = ", ".join(f"{n} {state}" for state, n in Counter(r.state for r in hidden).items())
    if not shown:
        return [_shorten(counts, width)]
    summary = _shorten(f"and {len(hidden)} more: {counts}", width)
    return [*_format_rows(shown, rows, width), summary, *footer]


def _rank(row: ServiceRow) -> int:
    if row.state in (*FAILURE_STATES, "paused"):
        return 0
    return 3 if row.state in DONE_STATES else 2 if row.state == "waiting" else 1


def _format_rows(shown: Sequence[ServiceRow], rows: Sequence[ServiceRow], width: int) -> list[str]:
    """Format the `shown` rows. All `rows` set the widths, so that the columns do not jump."""
    widths = [
        max(map(measure_width, c)) for c in zip(_HEADINGS, *map(_get_cells, rows), strict=True)
    ]
    # The name keeps its end, since the services of a stack share a prefix.
    widths[0] = min(widths[0], max(width - _GAP - widths[1], _MIN_NAME_WIDTH))
    count = 2
    while count < len(widths):
        room = width - sum(widths[:count]) - _GAP * count
        if room < (_MIN_DETAIL_WIDTH if count == len(widths) - 1 else widths[count]):
            break
        widths[count] = min(widths[count], room)
        count += 1
    count = min(count, len(widths) - (not any(row.detail for row in rows)))
    table: list[Sequence[str]] = [_HEADINGS[:count]]
    for row in shown:
        name, state, *others = _get_cells(row)
        name = name if len(name) <= widths[0] else f"...{name[3 - widths[0] :]}"
        cells = [name.ljust(widths[0]), _color(state), *map(_shorten, others, widths[2:])]
        table.append(cells[:count])
    return [truncate(line, width) for line in format_table(table)]


def _get_cells(row: ServiceRow) -> Sequence[str]:
    time = format_elapsed(row.since_s) if row.state in (*DONE_STATES, *FAILURE_STATES) else ""
    return escape(row.name), row.state, row.tasks, time, escape(row.detail).expandtabs()


def _color(state: str) -> str:
    if state in FAILURE_STATES:
        return colored(state, "red")
    return colored(state, "green" if state in DONE_STATES else "yellow")


def _shorten(text: str, width: int) -> str:
    if measure_width(text) <= width:
        return text
    return truncate(text, max(width - 3, 0)) + "..."[:width]
