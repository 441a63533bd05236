"""Describe a user, and decide whether the user has a right, for `skep auth`."""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from typing import cast

from msgspec import Struct

from skep.api.access.grants import GrantIndex
from skep.api.access.identity import AccessSource, identify
from skep.api.access.operation import AccessLevel, Action, Resource
from skep.api.access.principal import Principal, PrincipalKind
from skep.api.access.rights import AdminRequired, MissingRight, Requirement, Rights
from skep.api.access.roles import ALL, KINDS, VERBS
from skep.api.access.table import OPERATIONS
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import InvalidArgument, PermissionDenied
from skep.api.types.auth.access import AccessDecision, Entitlement, Grant, WhoAmI

_SHARED_KINDS = ("node", "cluster", "system")
"""No stack owns objects of these kinds, so a right in any scope suffices."""
_KINDS_CHECKED_IN_ROUTES = {
    "export": "stack",
    "reveal": "service container config volume network image",
    "update": "service",
    "use": "secret config network volume service claim",
    "watch": "stack service task secret config network volume image node access",
}
"""Rights that routes check but the operation table does not list. Maps each verb to its kinds."""


class AccessQuery(Struct, frozen=True):
    """A `can-i` query: the right and entitlements to check. An empty `stack` means any scope."""

    verb: Action
    kind: Resource
    stack: str = ""
    entitlements: tuple[Entitlement, ...] = ()


def parse_access_query(
    verb: str, kind: str, stack: str, entitlements: Iterable[str]
) -> AccessQuery:
    """Parse a `can-i` query; the kind may be plural. Errors: InvalidArgument."""
    kind = kind if kind in KINDS else kind.removesuffix("s")
    check_choice("verb", verb, VERBS)
    check_choice("kind", kind, KINDS)
    if verb not in (verbs := list_verbs(kind)):
        raise InvalidArgument(
            f"no request needs the right '{verb} {kind}': the verbs of {kind} are "
            f"{', '.join(verbs)}"
        )
    names = list(entitlements)
    for name in names:
        check_choice("entitlement", name, Entitlement)
    return AccessQuery(
        cast("Action", verb), cast("Resource", kind), stack, tuple(map(Entitlement, names))
    )


def list_verbs(kind: str) -> list[str]:
    """Return the verbs that apply to a resource kind."""
    return [verb for verb in VERBS if _get_access_levels(verb, kind)]


def check_choice(noun: str, text: str, choices: Iterable[str]) -> None:
    """Reject a value that is not among the choices. Errors: InvalidArgument."""
    if text not in (words := list(choices)):
        raise InvalidArgument(f"unknown {noun} {text[:64]!r}: expected one of {', '.join(words)}")


def decide(rights: Rights | Unrestricted, query: AccessQuery) -> AccessDecision:
    """Evaluate a `can-i` query against a user's rights."""
    try:
        if rights is not UNRESTRICTED and not rights.is_admin:
            _require(rights, query)
    except PermissionDenied as error:
        return AccessDecision(IsAllowed=False, Reason=error.reason)
    return AccessDecision(IsAllowed=True)


def resolve_rights(
    source: AccessSource,
    index: GrantIndex,
    own_rights: Rights | Unrestricted,
    user: str,
    groups: list[str],
) -> Rights | Unrestricted:
    """Return the caller's rights, or the rights of a user and groups that an admin impersonates.

    Errors:  AdminRequired.
    """
    if not (user or groups):
        return own_rights
    if own_rights is not UNRESTRICTED:
        raise AdminRequired(own_rights.user, "asking for another user")
    if source.get_policy() is None:
        return UNRESTRICTED
    stored_user = source.find_user(user)
    all_groups = [*groups, *(stored_user.Groups if stored_user else ())]
    return index.merge_grants(user or "a member", index.list_grants(user, all_groups))


def describe_user(
    principal: Principal,
    source: AccessSource,
    index: GrantIndex,
    rights: Rights | Unrestricted,
    now_s: float,
) -> WhoAmI:
    """Describe the sender of a request, given the sender's rights. Errors: Unauthenticated."""
    identity = identify(principal, source, now_s)
    if principal.kind is PrincipalKind.SERVICE:
        grants = [Grant(User=identity.user, Role=principal.role, Scope=principal.scope)]
    else:
        grants = index.list_grants(identity.user, identity.groups)
    return WhoAmI(
        User=identity.user,
        Groups=list(identity.groups),
        Method=principal.kind.value,
        Expires=identity.expires_s or 0,
        HasPolicy=source.get_policy() is not None,
        IsUnrestricted=rights is UNRESTRICTED,
        Grants=grants,
        Rights={} if rights is UNRESTRICTED else list_rights(rights),
    )


def list_rights(rights: Rights) -> dict[str, dict[str, list[str]]]:
    """Return the allowed verbs by scope and kind, omitting verbs with no effect in a scope."""
    scopes = {ALL: rights.cluster, **rights.by_scope}
    return {
        scope: {
            kind: verbs
            for kind in KINDS
            if (
                verbs := [
                    verb
                    for verb in VERBS
                    if (verb, kind) in permissions.rights and _has_effect(verb, kind, scope)
                ]
            )
        }
        for scope, permissions in scopes.items()
        if permissions.rights
    }


@cache
def _get_access_levels(verb: str, kind: str) -> frozenset[AccessLevel]:
    """Return the access levels of the operations that require a verb on a kind."""
    levels = {row.level for row in OPERATIONS if (row.action, row.resource) == (verb, kind)}
    if kind in _KINDS_CHECKED_IN_ROUTES.get(verb, "").split():
        levels.add(AccessLevel.FILTERED)
    return frozenset(levels - {AccessLevel.SELF, AccessLevel.PUBLIC})


def _has_effect(verb: str, kind: str, scope: str) -> bool:
    unavailable_levels = (
        {AccessLevel.ADMIN} if scope == ALL else {AccessLevel.ADMIN, AccessLevel.CLUSTER}
    )
    return not _get_access_levels(verb, kind) <= unavailable_levels


def _require(rights: Rights, query: AccessQuery) -> None:
    verb, kind = query.verb, query.kind
    levels = _get_access_levels(verb, kind)
    if levels == {AccessLevel.ADMIN}:
        raise AdminRequired(rights.user, f"'{verb} {kind}'")
    stacks = rights.get_stacks(verb, kind)
    if levels <= {AccessLevel.ADMIN, AccessLevel.CLUSTER}:
        candidates = [""]
    elif query.stack and kind not in _SHARED_KINDS:
        candidates = [query.stack]
    elif stacks is UNRESTRICTED:
        candidates = ["", *rights.scopes.by_stack]
    elif not (candidates := sorted(stacks)):
        raise MissingRight(rights.user, verb, kind, "in any scope")
    entitled = (s for s in candidates if all(rights.is_entitled(e, s) for e in query.entitlements))
    stack = next(entitled, candidates[0])
    rights.require(verb, kind, stack)
    rights.require_entitlements(stack, [Requirement("the request", e) for e in query.entitlements])
