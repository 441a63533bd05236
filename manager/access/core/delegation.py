"""Prevent privilege escalation through grants, and keep administrators from losing access."""

from __future__ import annotations

from typing import Final, TypeVar

from msgspec.structs import replace

from manager.access.core.changes import describe_grant
from manager.access.core.validate import validate_grants
from manager.access.logins.core.credentials import get_now_s, list_credentials
from manager.state.core.entry import Change
from manager.state.core.transaction import Transaction
from manager.state.queries.scopes import get_access_policy
from skep.api.access.grants import GrantIndex
from skep.api.access.identity import UserIdentity
from skep.api.access.operation import Action
from skep.api.access.rights import AdminRequired, MissingEntitlement, MissingRight, Rights
from skep.api.access.roles import ADMIN, ALL
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import Conflict, NotFound
from skep.api.types.auth.access import AccessPolicy, Grant, User

R = TypeVar("R")

_KEEP_GRANT: Final = "keep a grant of admin in the scope '*' for yourself or one of your groups"


def with_grant(policy: AccessPolicy, grant: Grant, rights: Rights | Unrestricted) -> AccessPolicy:
    """Return the policy with `grant` added; it replaces a grant that differs only in entitlements.

    rights: the granting user's rights.
    Errors:  InvalidArgument, PermissionDenied.
    """
    if rights is not UNRESTRICTED:
        _require_right(rights, "create", grant.Scope)
    validate_grants(policy, [grant])
    replaced, others = _partition_grants(policy, grant)
    if rights is not UNRESTRICTED:
        _require_permissions(policy, rights, [grant, *replaced])
    return replace(policy, Grants=[*others, grant])


def without_grant(
    policy: AccessPolicy, grant: Grant, rights: Rights | Unrestricted
) -> AccessPolicy:
    """Return the policy without a grant. Errors: NotFound, PermissionDenied."""
    if rights is not UNRESTRICTED:
        _require_right(rights, "delete", grant.Scope)
    removed, others = _partition_grants(policy, grant)
    if not removed:
        raise NotFound(f"there is no {describe_grant(grant)}: see `skep grant ls`")
    if rights is not UNRESTRICTED:
        _require_permissions(policy, rights, removed)
    return replace(policy, Grants=others)


def may_manage(rights: Rights | Unrestricted, verb: Action, scope: str) -> bool:
    """Return whether a user may perform `verb` on a scope's grants."""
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
    granted = GrantIndex(replace(policy, Grants=[])).merge_grants("", grants)
    needed = granted.by_scope.get(scope, granted.cluster)
    held = rights.by_scope.get(scope, rights.cluster)
    if missing := needed.rights - held.rights:
        where = f"{_describe_scope(scope)}, which the role {grants[0].Role} includes"
        raise MissingRight(rights.user, *min(missing), where)
    if entitlements := needed.entitlements - held.entitlements:
        raise MissingEntitlement(rights.user, min(entitlements), "this grant")


def _partition_grants(policy: AccessPolicy, grant: Grant) -> tuple[list[Grant], list[Grant]]:
    """Partition a policy's grants by whether they match `grant` in role, subject and scope."""
    same: list[Grant] = []
    others: list[Grant] = []
    for existing in policy.Grants:
        is_same = replace(existing, Entitlements=grant.Entitlements) == grant
        (same if is_same else others).append(existing)
    return same, others


def _describe_scope(scope: str) -> str:
    return "in the whole cluster" if scope == ALL else f"in the scope {scope[:64]}"


class Lockout(Conflict):
    """A change would lock out the administrator who requests it."""

    def __init__(self, user: str, outcome: str, remedy: str) -> None:
        super().__init__(
            f"you ({user}) would {outcome}: {remedy}, or use --force. "
            "Root on a manager is always an administrator"
        )


def run_without_lockout(
    tx: Transaction, change: Change[R], identity: UserIdentity, *, has_logged_in: bool
) -> R:
    """Run a change, and raise Lockout if the caller would lose administrator access.

    has_logged_in:  the caller used a stored user's credential, not a unix: or cert: identity.
    """
    old_policy = get_access_policy(tx)
    result = change(tx)
    policy, groups = get_access_policy(tx), identity.groups
    if has_logged_in:
        groups = tuple(_require_login(tx, identity.user).Groups)
    if policy is None or (policy is old_policy and groups == identity.groups):
        return result
    if not GrantIndex(policy).get_rights(identity.user, groups).is_admin:
        raise Lockout(identity.user, "no longer be an administrator", _KEEP_GRANT)
    return result


def _require_login(tx: Transaction, name: str) -> User:
    """Return the named user; raise Lockout if they have no valid credential or OIDC provider."""
    if get_access_policy(tx) is None:
        outcome = "lose your login, since a cluster without a policy accepts none"
        raise Lockout(name, outcome, "do this at a manager's socket")
    if (stored := tx.users.find(name=name)) is None:
        raise Lockout(name, "be removed as a user", "let another administrator do this")
    user, now_s = stored.user, get_now_s(tx)
    if not user.Issuer and all(c.Expires <= now_s for c in list_credentials(tx, user.ID)):
        outcome = "have no token or certificate left"
        raise Lockout(name, outcome, "let another administrator do this")
    return user
