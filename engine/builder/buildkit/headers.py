"""Request headers of file transfers, which carry names that headers cannot hold as they are."""

from __future__ import annotations

from collections.abc import Sequence
from urllib.parse import quote


def encoded(name: str, values: Sequence[str]) -> list[tuple[str, str]]:
    """Return a header for each value; all are quoted, and it is said, if one needs it."""
    if all(value.isascii() and value.isprintable() for value in values):
        return [(name, value) for value in values]
    return [(f"{name}-encoded", "1"), *((name, quote(value, safe="")) for value in values)]
