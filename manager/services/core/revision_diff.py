"""Compare the services of two revisions, of a stack or of one service."""

from __future__ import annotations

from collections.abc import Mapping

from manager.services.core.spec_diff import diff_specs
from skep.api.errors import NotFound
from skep.api.types.revisions import RevisionDiff
from skep.api.types.services import ServiceSpec
from skep.api.types.stacks import StackChange

SpecsByName = Mapping[str, ServiceSpec]


def diff_revisions(
    subject: str, revisions: Mapping[int, SpecsByName], old: int, new: int
) -> RevisionDiff:
    """Compare revision `new` (0 for the newest) with `old` (0 for its predecessor).

    Errors:  NotFound.
    """
    new = new or max(revisions, default=0)
    old = old or max((number for number in revisions if number < new), default=0)
    for number in (new, old):
        if number and number not in revisions:
            kept = ", ".join(map(str, sorted(revisions))) or "none"
            raise NotFound(f"{subject} has no spec of revision {number}; it keeps {kept}")
    changes = _list_changes(revisions[old], revisions[new]) if old else []
    return RevisionDiff(From=old, To=new, Changes=changes)


def _list_changes(old: SpecsByName, new: SpecsByName) -> list[StackChange]:
    changes = []
    for name in sorted({*old, *new}):
        if name not in old or name not in new:
            action = "create" if name in new else "remove"
            changes.append(StackChange(Kind="service", Name=name, Action=action))
        elif fields := diff_specs(old[name], new[name]):
            changes.append(StackChange(Kind="service", Name=name, Action="update", Fields=fields))
    return changes
