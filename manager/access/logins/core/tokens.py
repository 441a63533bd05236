"""Authorization rules for creating tokens, and for listing and revoking credentials."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from manager.access.logins.core.credentials import (
    MAX_DESCRIPTION_CHARS,
    Login,
    add_credential,
    compute_expiry,
    find_valid_credential,
    get_now_s,
    list_credentials,
    validate_lifetime,
)
from manager.access.logins.core.users import require_user
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from skep.api.access.rights import AdminRequired
from skep.api.errors import (
    AmbiguousPrefix,
    InvalidArgument,
    NotFound,
    PermissionDenied,
    Unauthenticated,
)
from skep.api.types.auth.access import Credential, CredentialKind, User
from skep.api.types.auth.logins import CredentialStatus, TokenSpec

_MIN_PREFIX_CHARS: Final = 4


class Caller(Struct, frozen=True):
    """The user who sent a request. `credential_id` is "" if the user has not logged in."""

    name: str
    is_admin: bool
    credential_id: str = ""


def add_token(
    tx: Transaction, caller: Caller, spec: TokenSpec, token_id: str
) -> tuple[Credential, User]:
    """Store a new token. Errors: InvalidArgument, PermissionDenied, NotFound, Conflict."""
    kind = CredentialKind.ONE_TIME_TOKEN if spec.OneTime else CredentialKind.TOKEN
    validate_lifetime(kind, spec.TTL)
    if len(spec.Description) > MAX_DESCRIPTION_CHARS:
        raise InvalidArgument(f"a description has at most {MAX_DESCRIPTION_CHARS} characters")
    # A one-time token yields a certificate that outlives it, so users could renew indefinitely.
    if spec.OneTime and not caller.is_admin:
        raise AdminRequired(caller.name, "a one-time token")
    if (spec.User == "" and not spec.OneTime) or (spec.User == caller.name and not caller.is_admin):
        login = _authorize_own_token(tx, caller, spec)
    else:
        login = _authorize_token_for_user(tx, caller, spec)
    expires_s = compute_expiry(kind, spec.TTL, login, get_now_s(tx))
    return add_credential(tx, token_id, kind, login, expires_s), login.user


def list_valid_credentials(
    view: View, caller: Caller, user_name: str, now_s: int
) -> list[CredentialStatus]:
    """Return the credentials of a user, or all that the caller may see, sorted by user and age."""
    if not caller.is_admin and user_name not in ("", caller.name):
        raise AdminRequired(caller.name, "a list of another user's credentials")
    credentials: Iterable[Credential]
    if not caller.is_admin:
        credentials = _list_own_credentials(view, caller)
    elif user_name:
        credentials = list_credentials(view, require_user(view, user_name).ID)
    else:
        credentials = (stored.credential for stored in view.credentials.scan())
    statuses = (_to_status(view, c) for c in credentials if c.Expires > now_s)
    return sorted(statuses, key=lambda status: (status.User, status.Created, status.ID))


def find_revocable_credential(tx: Transaction, caller: Caller, prefix: str) -> Credential:
    """Look up a credential by id or id prefix among the credentials that the caller may revoke."""
    if len(prefix) < _MIN_PREFIX_CHARS:
        raise InvalidArgument(f"name a credential by at least {_MIN_PREFIX_CHARS} digits of its id")
    if caller.is_admin:
        matches = [stored.credential for stored in tx.credentials.find_by_prefix(prefix)]
    else:
        matches = [c for c in _list_own_credentials(tx, caller) if c.ID.startswith(prefix)]
    if not matches:
        # Don't echo the prefix: the client may have sent the secret token instead of its id.
        raise NotFound("no such credential: `skep token ls` lists the ids")
    if len(matches) > 1:
        raise AmbiguousPrefix(prefix)
    return matches[0]


def _authorize_own_token(tx: Transaction, caller: Caller, spec: TokenSpec) -> Login:
    if not caller.credential_id:
        raise InvalidArgument(
            "this client has not logged in, so it can have no token: an administrator can create "
            "one for a user with --user"
        )
    found = find_valid_credential(tx, caller.credential_id)
    if found is None:
        raise Unauthenticated("the credential is revoked or expired: log in again")
    parent, user = found
    remaining_s = parent.Expires - get_now_s(tx)
    if remaining_s < spec.TTL:
        raise PermissionDenied(
            f"a token cannot outlive the {parent.Kind} of {user.Name}, which expires in "
            f"{remaining_s} s: choose a shorter lifetime, or ask an administrator"
        )
    return Login(user, spec.Description, parent.Expires, parent.ID)


def _authorize_token_for_user(tx: Transaction, caller: Caller, spec: TokenSpec) -> Login:
    if not caller.is_admin:
        raise AdminRequired(caller.name, "a token for another user")
    if not spec.User:
        raise InvalidArgument("a one-time token needs a user: name one with --user")
    user = require_user(tx, spec.User)
    if user.Issuer:
        raise InvalidArgument(
            f"{user.Name} logs in through a provider, which a token would bypass: create a user "
            "with `skep user create`"
        )
    return Login(user, spec.Description)


def _list_own_credentials(state: View | Transaction, caller: Caller) -> list[Credential]:
    own = state.credentials.get(caller.credential_id)
    return [] if own is None else list_credentials(state, own.credential.UserID)


def _to_status(view: View, credential: Credential) -> CredentialStatus:
    return CredentialStatus(
        ID=credential.ID,
        Kind=credential.Kind,
        User=view.users.require(credential.UserID).user.Name,
        Created=credential.Created,
        Expires=credential.Expires,
        Description=credential.Description,
        ParentID=credential.ParentID,
    )
