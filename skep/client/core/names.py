"""Shorten lists of names for messages and tables."""

from __future__ import annotations

from collections.abc import Sequence


def join_names(names: Sequence[str], max_count: int = 10) -> str:
    """Join the first names, and count the others."""
    others = f" and {len(names) - max_count} more" if len(names) > max_count else ""
    return ", ".join(names[:max_count]) + others
