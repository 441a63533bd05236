"""Describe a change for an audit record by comparing an object's old and new state.

Only the paths of changed fields are logged, never their values, so a new field needs no rule.
References are the only values logged, and each kind is selected explicitly.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from skep.api.access.request import Detail, ObjectChange, ObjectState
from skep.api.access.rights import Requirement
from skep.api.field_changes import diff_values
from skep.api.types.deploys.stacks import FieldChange

CHANGE_KEYS: Final = ("changed", "references_added", "references_removed", "entitlements")
"""The keys of the list-valued details that describe a change."""


def format_references(kind: str, names: Iterable[object]) -> set[str]:
    """Return `kind:name` references, skipping empty names."""
    return {f"{kind}:{name}" for name in names if name}


def list_entitlement_names(requirements: Iterable[Requirement]) -> frozenset[str]:
    """Return the names of the required entitlements, with `admin` for admin-only fields."""
    return frozenset(
        "socket" if requirement.socket is not None else str(requirement.entitlement or "admin")
        for requirement in requirements
    )


def compare_states(old: ObjectState | None, new: ObjectState | None) -> ObjectChange | None:
    """Return the change between two states, or None. A state of None means no object."""
    state = new or old
    if state is None:
        return None
    before, after = (
        frozenset() if version is None else version.references for version in (old, new)
    )
    paths = [*map(_format_path, diff_values(old.fields, new.fields))] if old and new else []
    if old and new and not paths and before == after:
        return None
    return ObjectChange(
        kind=state.kind,
        id=state.id,
        name=state.name,
        stack=state.stack,
        sign="" if old and new else "+" if new else "-",
        paths=paths,
        added=sorted(after - before),
        removed=sorted(before - after),
        entitlements=sorted(new.entitlements if new else ()),
    )


def summarize_changes(
    target_changes: Iterable[ObjectChange], other_changes: Iterable[ObjectChange], stack: str
) -> dict[str, Detail]:
    """Summarize a request's changes to its target object and to other objects.

    The admins of `stack` read the record, so it does not describe the objects of other stacks.
    """
    lists: dict[str, list[str]] = {key: [] for key in CHANGE_KEYS}
    revision = 0
    for change in target_changes:
        _append_change(lists, change, "")
        revision = change.revision or revision
    for change in other_changes:
        if stack and change.stack not in {"", stack}:
            lists["changed"].append(f"a {change.kind} of another stack")
            continue
        subject = f"{change.kind} {change.name}".strip()
        if change.sign:
            lists["changed"].append(change.sign + subject)
        _append_change(lists, change, f"{subject}: ")
    lists["entitlements"].sort()
    details: dict[str, Detail] = {key: [*dict.fromkeys(v)] for key, v in lists.items() if v}
    return details | ({"revision": revision} if revision else {})


def _append_change(lists: dict[str, list[str]], change: ObjectChange, prefix: str) -> None:
    lists["changed"] += [prefix + path for path in change.paths]
    lists["references_added"] += [prefix + reference for reference in change.added]
    lists["references_removed"] += [prefix + reference for reference in change.removed]
    lists["entitlements"] += change.entitlements


def _format_path(change: FieldChange) -> str:
    sign = "+" if change.Old is None else "-" if change.New is None else ""
    return sign + change.Path
