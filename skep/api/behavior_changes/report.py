"""Describe the changes that affect a cluster's stored objects, with the objects' names."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from skep.api.behavior_changes.change import BehaviorChange
from skep.api.behavior_changes.stored import StoredObjects

_MAX_NAMES: Final = 10


def describe_affecting(changes: Iterable[BehaviorChange], stored: StoredObjects) -> Iterator[str]:
    """Yield a list item for each change that affects at least one object."""
    for change in changes:
        if names := sorted(set(change.affects(stored))):
            omitted = len(names) - _MAX_NAMES
            others = f" and {omitted} more" if omitted > 0 else ""
            yield f"- {change.describe()} Affected: {', '.join(names[:_MAX_NAMES])}{others}."
