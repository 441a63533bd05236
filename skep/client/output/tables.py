"""Tables with aligned columns, and their rows."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Self

import msgspec

from skep.client.output.terminal import escape, measure_width


class LabeledRow(msgspec.Struct, dict=True):
    """A row whose templates can read one label, as in docker's `{{.Label "team"}}`."""

    def with_labels(self, labels: Mapping[str, str]) -> Self:
        """Attach the labels, which are no field of the row's JSON."""
        vars(self)["labels"] = labels
        return self

    def get_label(self, key: str) -> str:
        """Return a label's value; "" if it is not set."""
        return str(vars(self)["labels"].get(key, ""))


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
