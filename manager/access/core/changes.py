"""Describe the differences between two access policies."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from msgspec import Struct

from manager.access.core.identities import strip_identities
from skep.api.access.roles import ALL
from skep.api.policy_keys import format_key
from skep.api.types.auth.access import AccessPolicy, Grant


def list_changes(old: AccessPolicy | None, new: AccessPolicy) -> list[str]:
    """Return a line for each difference."""
    lines = list(_compare(_index_entries(old or AccessPolicy()), _index_entries(new)))
    return lines if old is not None else ["+ access control", *lines]


def describe_grant(grant: Grant) -> str:
    """Return a grant in words, without its entitlements."""
    subject = f"user {grant.User}" if grant.User else f"group {grant.Group}"
    scope = "the whole cluster" if grant.Scope == ALL else grant.Scope
    return f"grant of {grant.Role} in {scope} to {subject}"


def _index_entries(policy: AccessPolicy) -> dict[str, object]:
    entitlements: dict[str, set[str]] = {}
    for grant in policy.Grants:
        entitlements.setdefault(describe_grant(grant), set()).update(grant.Entitlements)
    return {
        **{f"scope {scope.Name}": scope for scope in strip_identities(policy).Scopes},
        **{f"role {role.Name}": role for role in policy.Roles},
        **{f"provider {provider.Name}": provider for provider in policy.Providers},
        **entitlements,
    }


def _compare(old: Mapping[str, object], new: Mapping[str, object]) -> Iterator[str]:
    yield from (f"- {name}" for name in old if name not in new)
    for name, entry in new.items():
        if old.get(name) != entry:
            yield f"{'~' if name in old else '+'} {name}{_describe_change(old.get(name), entry)}"


def _describe_change(old: object, new: object) -> str:
    """Return a grant's entitlements, or the changed keys of any other kind of entry."""
    if isinstance(new, set) and new:
        return f", with {', '.join(sorted(new))}"
    if old is None:
        return ""
    if not isinstance(new, Struct):
        return ", without entitlements"
    fields = (name for name in new.__struct_fields__ if getattr(old, name) != getattr(new, name))
    return f": {', '.join(map(format_key, fields))}"
