"""Format rows of text as a table with aligned columns."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from skep.client.output.terminal import escape, measure_width


def format_table(rows: Sequence[Sequence[str]]) -> Iterator[str]:
    """Yield a line for each row; columns are as wide as their widest cell."""
    escaped = [[escape(cell).replace("\t", r"\t") for cell in row] for row in rows]
    widths = [max(map(measure_width, column)) for column in zip(*escaped, strict=True)]
    for row in escaped:
        cells = (
            cell + " " * (width - measure_width(cell))
            for cell, width in zip(row, widths, strict=True)
        )
        yield "   ".join(cells).rstrip()
