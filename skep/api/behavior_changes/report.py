"""Describe changes with the names of the stored objects that they affect."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from skep.api.behavior_changes.change import BehaviorChange
from skep.api.behavior_changes.stored import StoredObjects

AFFECTED: Final = " Affected: "
SEE_NOTES: Final = (
    "docs/reference/upgrade-notes.md lists all changes of behaviour, and when they apply."
)
_MAX_NAMES: Final = 10


def describe_change(change: BehaviorChange, stored: StoredObjects | None) -> str:
    """Return a list item for a change. `stored` is None if the objects are unknown."""
    names = [] if stored is None else sorted(set(change.affects(stored)))
    omitted = len(names) - _MAX_NAMES
    others = f" and {omitted} more" if omitted > 0 else ""
    suffix = f"{AFFECTED}{', '.join(names[:_MAX_NAMES])}{others}." if names else ""
    return f"- {change.describe()}{suffix}"


def describe_affecting(changes: Iterable[BehaviorChange], stored: StoredObjects) -> list[str]:
    """Return a list item for each change that affects at least one object."""
    return [describe_change(change, stored) for change in changes if any(change.affects(stored))]
