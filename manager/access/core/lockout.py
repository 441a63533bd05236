"""Refuse a transaction after which its sender, an administrator, can no longer administer."""

from __future__ import annotations

from typing import Final, TypeVar

from manager.access.logins.core.credentials import get_now_s, list_credentials
from manager.state.core.entry import Change
from manager.state.core.transaction import Transaction
from manager.state.queries.scopes import get_access_policy
from skep.api.access.grants import GrantIndex
from skep.api.access.identity import UserIdentity
from skep.api.errors import Conflict
from skep.api.types.access import User

R = TypeVar("R")

_KEEP_GRANT: Final = "keep a grant of admin in the scope '*' for yourself or one of your groups"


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
    """Run a change, and check the resulting state. Errors: Lockout, and those of the change.

    has_logged_in:  the sender is a stored user, and not an account or a certificate of a node.
    """
    earlier_policy = get_access_policy(tx)
    result = change(tx)
    policy, groups = get_access_policy(tx), identity.groups
    if has_logged_in:
        groups = tuple(_require_login(tx, identity.user).Groups)
    if policy is None or (policy is earlier_policy and groups == identity.groups):
        return result
    if not GrantIndex(policy).get_rights(identity.user, groups).is_admin:
        raise Lockout(identity.user, "no longer be an administrator", _KEEP_GRANT)
    return result


def _require_login(tx: Transaction, name: str) -> User:
    """Return a user who has a valid credential, or a provider that gives one."""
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
