"""Revoke the logins that a new policy would no longer allow."""

from __future__ import annotations

from manager.access.logins.core.users import revoke_user
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from skep.api.types.access import AccessPolicy, User
from skep.api.types.providers import Provider


def list_orphaned_users(state: View | Transaction, policy: AccessPolicy) -> list[User]:
    """Return the users whose provider, issuer or job rule a policy lacks."""
    providers = {provider.Name: provider for provider in policy.Providers}
    users = (stored.user for stored in state.users.scan() if stored.user.Issuer)
    return [u for u in users if not _is_user_of(u, providers.get(u.Name.partition(":")[0]))]


def remove_orphaned_users(tx: Transaction, policy: AccessPolicy) -> None:
    """Remove such users with their credentials. The policy keeps any grants to their names."""
    for user in list_orphaned_users(tx, policy):
        revoke_user(tx, user)
        tx.users.remove(user.ID)


def _is_user_of(user: User, provider: Provider | None) -> bool:
    if provider is None or provider.Issuer != user.Issuer:
        return False
    return bool(provider.ClientID) or any(rule.User == user.Subject for rule in provider.Rules)
