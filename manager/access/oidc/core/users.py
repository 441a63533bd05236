"""Store the users of OIDC providers, and prevent the replay of ID tokens.

A user is *orphaned*, and removed, when a new policy drops their provider, issuer or job rule.
"""

from __future__ import annotations

import shlex

from msgspec.structs import replace

from manager.access.logins.core.credentials import get_now_s
from manager.access.logins.core.users import find_user, revoke_user, save_user
from manager.access.oidc.core.claims import ProviderUser
from manager.access.oidc.core.tokens import IdToken, InvalidIdToken
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.access import UsedIdToken
from skep.api.errors import PermissionDenied
from skep.api.ids import new_object_id
from skep.api.types.auth.access import AccessPolicy, User
from skep.api.types.auth.providers import Provider
from skep.process.printable import sanitize_line


class UserRefused(PermissionDenied):
    """The token is valid, but its user may not log in."""


def admit_user(
    tx: Transaction, policy: AccessPolicy, claimed: ProviderUser, token: IdToken
) -> User:
    """Create or update the stored user from `claimed`, the user that the token's claims describe.

    Errors:  InvalidIdToken, UserRefused.
    """
    _consume_token(tx, token)
    user = _find_by_subject(tx, claimed)
    if user is not None and user.Name != claimed.name:
        _check_rename(policy, user.Name, claimed.name)
    _require_grant(policy, claimed)
    same_name_user = find_user(tx, claimed.name)
    if same_name_user is not None and (user is None or same_name_user.ID != user.ID):
        raise UserRefused(
            f"the name {claimed.name} belongs to another account of the provider; if that account "
            f"is gone, an administrator can run `skep user rm {shlex.quote(same_name_user.Name)}`"
        )
    user = user or User(ID=new_object_id(), Name="", Issuer=claimed.issuer, Subject=claimed.subject)
    user = replace(user, Name=claimed.name, Groups=claimed.groups)
    save_user(tx, user)
    return user


def record_refused_login(tx: Transaction, claimed: ProviderUser, token: IdToken) -> bool:
    """Update a known user's groups after a refused login, so older certificates lose stale rights.

    Returns whether the groups have changed.
    """
    user = _find_by_subject(tx, claimed)
    if user is None or user.Groups == claimed.groups:
        return False
    _consume_token(tx, token)
    save_user(tx, replace(user, Groups=claimed.groups))
    return True


def list_orphaned_users(state: View | Transaction, policy: AccessPolicy) -> list[User]:
    """Return the users whose provider, issuer or job rule is missing from a policy."""
    providers = {provider.Name: provider for provider in policy.Providers}
    users = (stored.user for stored in state.users.scan() if stored.user.Issuer)
    return [u for u in users if not _is_user_of(u, providers.get(u.Name.partition(":")[0]))]


def remove_orphaned_users(tx: Transaction, policy: AccessPolicy) -> None:
    """Remove orphaned users and their credentials. Their grants stay in the policy."""
    for user in list_orphaned_users(tx, policy):
        revoke_user(tx, user)
        tx.users.remove(user.ID)


def _check_rename(policy: AccessPolicy, old_name: str, new_name: str) -> None:
    """Refuse a rename if the old name has grants, which a later user of that name would inherit."""
    if any(grant.User == old_name for grant in policy.Grants):
        raise UserRefused(
            f"{old_name} is now called {new_name}, but has grants under the old name: an "
            "administrator must move them to the new name"
        )


def _require_grant(policy: AccessPolicy, claimed: ProviderUser) -> None:
    groups = set(claimed.groups)
    if any(grant.User == claimed.name or grant.Group in groups for grant in policy.Grants):
        return
    group_names = sanitize_line(", ".join(claimed.groups)) or "none"
    raise UserRefused(
        f"{claimed.name} has no grant in this cluster (groups: {group_names}): ask an administrator"
    )


def _find_by_subject(tx: Transaction, claimed: ProviderUser) -> User | None:
    """Look up a user by OIDC subject. Providers that share an issuer have separate users."""
    prefix = f"{claimed.name.partition(':')[0]}:"
    users = (stored.user for stored in tx.users.by(subject=claimed.subject))
    return next(
        (u for u in users if u.Issuer == claimed.issuer and u.Name.startswith(prefix)), None
    )


def _consume_token(tx: Transaction, token: IdToken) -> None:
    now_s = get_now_s(tx)
    if token.expires_s <= now_s:  # expired mid-login; its replay record may already be pruned
        raise InvalidIdToken("it has expired")
    if token.digest in tx.used_id_tokens:
        raise InvalidIdToken("it has already been used for a login: get a new token")
    for expired in [used for used in tx.used_id_tokens.scan() if used.expires_s <= now_s]:
        tx.used_id_tokens.remove(expired.id)
    tx.used_id_tokens.create(UsedIdToken(id=token.digest, expires_s=token.expires_s))


def _is_user_of(user: User, provider: Provider | None) -> bool:
    if provider is None or provider.Issuer != user.Issuer:
        return False
    return bool(provider.ClientID) or any(rule.User == user.Subject for rule in provider.Rules)
