"""Add and remove single grants. Nobody can pass on more than they have."""

from __future__ import annotations

from msgspec.structs import replace

from manager.access.core.changes import describe_grant
from manager.access.core.validate import validate_grants
from skep.api.access.grants import GrantIndex
from skep.api.access.operation import Action
from skep.api.access.rights import AdminRequired, MissingEntitlement, MissingRight, Rights
from skep.api.access.roles import ADMIN, ALL
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import NotFound
from skep.api.types.access import AccessPolicy, Grant


def with_grant(policy: AccessPolicy, grant: Grant, rights: Rights | Unrestricted) -> AccessPolicy:
    """Return the policy with a grant, in place of one that differs only in its entitlements.

    rights: those of the user who grants.
    Errors:  InvalidArgument, PermissionDenied.
    """
    if rights is not UNRESTRICTED:
        _require_right(rights, "create", grant.Scope)
    validate_grants(policy, [grant])
    replaced, others = _split(policy, grant)
    if rights is not UNRESTRICTED:
        _require_permissions(policy, rights, [grant, *replaced])
    return replace(policy, Grants=[*others, grant])


def without_grant(
    policy: AccessPolicy, grant: Grant, rights: Rights | Unrestricted
) -> AccessPolicy:
    """Return the policy without a grant. Errors: NotFound, PermissionDenied."""
    if rights is not UNRESTRICTED:
        _require_right(rights, "delete", grant.Scope)
    removed, others = _split(policy, grant)
    if not removed:
        raise NotFound(f"there is no {describe_grant(grant)}: see `skep grant ls`")
    if rights is not UNRESTRICTED:
        _require_permissions(policy, rights, removed)
    return replace(policy, Grants=others)


def may_manage(rights: Rights | Unrestricted, verb: Action, scope: str) -> bool:
    """Return whether a user has a right on the grants of a scope."""
    return (
        rights is UNRESTRICTED
        or (verb, "access") in rights.by_scope.get(scope, rights.cluster).rights
    )


def _require_right(rights: Rights, verb: Action, scope: str) -> None:
    if not may_manage(rights, verb, scope):
        raise MissingRight(rights.user, verb, "access", _describe_scope(scope))


def _require_permissions(policy: AccessPolicy, rights: Rights, grants: list[Grant]) -> None:
    scope = grants[0].Scope
    if (grants[0].Role, scope) == (ADMIN, ALL):
        raise AdminRequired(rights.user, "a grant of that role")
    granted = GrantIndex(replace(policy, Grants=[])).sum_grants("", grants)
    needed = granted.by_scope.get(scope, granted.cluster)
    held = rights.by_scope.get(scope, rights.cluster)
    if missing := needed.rights - held.rights:
        where = f"{_describe_scope(scope)}, which the role {grants[0].Role} includes"
        raise MissingRight(rights.user, *min(missing), where)
    if entitlements := needed.entitlements - held.entitlements:
        raise MissingEntitlement(rights.user, min(entitlements), "this grant")


def _split(policy: AccessPolicy, grant: Grant) -> tuple[list[Grant], list[Grant]]:
    """Return the grants of the same role to the same subject in the same scope, and the others."""
    same: list[Grant] = []
    others: list[Grant] = []
    for existing in policy.Grants:
        is_same = replace(existing, Entitlements=grant.Entitlements) == grant
        (same if is_same else others).append(existing)
    return same, others


def _describe_scope(scope: str) -> str:
    return "in the whole cluster" if scope == ALL else f"in the scope {scope[:64]}"
