"""Create, change and remove users, and convert these changes into events.

Logins and tokens have no events: the audit log records them.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from manager.access.logins.core.credentials import list_credentials, remove_credentials
from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.access import ACCESS_SETTINGS_ID, StoredUser
from skep.api.access.identity import ANONYMOUS_USER
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.types.auth.access import User
from skep.api.types.auth.logins import GroupChange, UserSpec

MAX_USERS: Final = 10_000
MAX_GROUPS: Final = 100
_NAME: Final = re.compile(r"[a-z0-9][a-z0-9._@-]{0,62}")


def find_user(state: View | Transaction, name: str) -> User | None:
    """Look up a user by name, ignoring case; return None if there is no match."""
    stored = state.users.find(name=name)
    return None if stored is None else stored.user


def require_user(state: View | Transaction, name: str) -> User:
    """Return the user with the given name. Errors: NotFound."""
    user = find_user(state, name)
    if user is None:
        raise NotFound(f"user {name[:200]} not found: `skep user ls` lists the users")
    return user


def save_user(tx: Transaction, user: User) -> None:
    """Store a new or changed user. Errors: Conflict if there are too many, or the name is taken."""
    stored = tx.users.get(user.ID)
    if stored is not None:
        if stored.user != user:
            tx.users.update(replace(stored, user=user))
    elif len(tx.users) < MAX_USERS:
        tx.users.create(StoredUser(id=user.ID, user=user))
    else:
        raise Conflict(
            f"the cluster has {MAX_USERS} users, which is the limit: remove some with "
            "`skep user rm`"
        )


def create_user(tx: Transaction, user_id: str, spec: UserSpec) -> None:
    """Add a user who logs in with tokens. Errors: InvalidArgument, Conflict."""
    validate_name("user", spec.Name)
    if spec.Name == ANONYMOUS_USER:
        raise InvalidArgument(f"the name {ANONYMOUS_USER} is reserved for clients without a name")
    if find_user(tx, spec.Name) is not None:
        raise Conflict(f"user {spec.Name} already exists")
    save_user(tx, User(ID=user_id, Name=spec.Name, Groups=_normalize_groups(spec.Groups)))


def change_groups(tx: Transaction, user: User, change: GroupChange) -> None:
    """Add a user to groups, and remove the user from others. Errors: InvalidArgument."""
    if user.Issuer:
        raise InvalidArgument(
            f"the groups of {user.Name} come from its provider: change them there"
        )
    for group in change.Remove:
        if group not in user.Groups:
            raise InvalidArgument(f"{user.Name} is not in the group {group[:200]}")
    groups = {*user.Groups, *change.Add}.difference(change.Remove)
    save_user(tx, replace(user, Groups=_normalize_groups(groups)))


def revoke_user(tx: Transaction, user: User) -> None:
    """Remove all credentials of a user."""
    remove_credentials(tx, list_credentials(tx, user.ID))


def remove_user(tx: Transaction, user: User) -> None:
    """Remove a user, their credentials and their grants, so that reusing the name is safe."""
    revoke_user(tx, user)
    tx.users.remove(user.ID)
    settings = tx.access_settings.get(ACCESS_SETTINGS_ID)
    if settings is None or settings.policy is None:
        return
    grants = [grant for grant in settings.policy.Grants if grant.User != user.Name]
    if len(grants) < len(settings.policy.Grants):
        tx.access_settings.update(replace(settings, policy=replace(settings.policy, Grants=grants)))


def _normalize_groups(groups: Iterable[str]) -> list[str]:
    unique = set(groups)
    if len(unique) > MAX_GROUPS:
        raise InvalidArgument(f"a user can be in at most {MAX_GROUPS} groups")
    for group in unique:
        validate_name("group", group)
    return sorted(unique)


def validate_name(kind: str, name: str) -> None:
    """Validate the name of a cluster user or group. Errors: InvalidArgument."""
    if not _NAME.fullmatch(name):
        raise InvalidArgument(
            f"invalid {kind} name {name[:200]!r}: use up to 63 lower-case letters, digits and the "
            "characters . _ @ -, and begin with a letter or digit"
        )


def to_user_event(event: StoreEvent) -> ObjectEvent | None:
    """Return the event for a new, changed or removed user; None if only metadata changed."""
    stored: StoredUser = event.object
    if event.action is Action.UPDATE and event.old is not None and event.old.user == stored.user:
        return None
    return ObjectEvent("user", event.action.name.lower(), stored.id, {"name": stored.user.Name})
