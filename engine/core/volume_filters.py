"""Filters of `docker volume ls` and `docker volume prune`."""

from __future__ import annotations

from skep.api.filters import Filters
from skep.api.name_patterns import matches_any

LIST_KEYS = frozenset({"dangling", "driver", "label", "name"})
PRUNE_KEYS = frozenset({"all", "label", "label!"})


def matches_name(filters: Filters, name: str) -> bool:
    """Return whether a name matches any `name` filter; True if there is none."""
    patterns = filters.get("name", ())
    return not patterns or matches_any(name, patterns)
