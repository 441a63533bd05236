"""Collect the rows of all releases."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from skep.api.behavior_changes import v0_3, v0_4, v0_5, v0_5_data, v0_6
from skep.api.behavior_changes.change import BehaviorChange


def _list_rows() -> Iterator[BehaviorChange]:
    for release in (v0_3, v0_4, v0_5, v0_5_data, v0_6):
        for value in vars(release).values():
            rows = value if isinstance(value, tuple) else (value,)
            yield from (row for row in rows if isinstance(row, BehaviorChange))


CHANGES: Final = tuple(_list_rows())
"""All differences between releases that can affect scripts."""
