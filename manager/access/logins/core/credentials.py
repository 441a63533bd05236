"""Add, find and revoke credentials, within the limits on their lifetime and number."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import Struct

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.access import StoredCredential
from skep.api.errors import Conflict, InvalidArgument, Unauthenticated
from skep.api.types.auth.access import Credential, CredentialKind, User
from skep.process.times import SECOND_NS

MAX_TOKENS_PER_USER: Final = 100
MAX_CERTIFICATES_PER_USER: Final = 200
MAX_SESSIONS_PER_USER: Final = 50
MAX_CREDENTIALS: Final = 20_000
MAX_DESCRIPTION_CHARS: Final = 200

_HOUR_S: Final = 3600
_DAY_S: Final = 24 * _HOUR_S
_TOKEN_KINDS: Final = (CredentialKind.TOKEN, CredentialKind.ONE_TIME_TOKEN)


class Lifetimes(Struct, frozen=True):
    """The default and maximum lifetime of a kind of credential."""

    default_s: int
    max_s: int
    max_text: str


LIFETIMES: Final[Mapping[CredentialKind, Lifetimes]] = {
    CredentialKind.CERTIFICATE: Lifetimes(12 * _HOUR_S, _DAY_S, "24 hours"),
    CredentialKind.SESSION: Lifetimes(12 * _HOUR_S, _DAY_S, "24 hours"),
    CredentialKind.TOKEN: Lifetimes(30 * _DAY_S, 365 * _DAY_S, "365 days"),
    CredentialKind.ONE_TIME_TOKEN: Lifetimes(_DAY_S, 7 * _DAY_S, "7 days"),
}


class Login(Struct, frozen=True):
    """An authenticated user, and the constraints on the credential that they are issued.

    max_expires_s:  the latest expiry of that credential, in seconds since the epoch.
    parent_id:      the credential that proved the user's identity, and whose revocation also
                    revokes the new one.
    """

    user: User
    description: str = ""
    max_expires_s: int | None = None
    parent_id: str = ""


def get_now_s(tx: Transaction) -> int:
    """Return the leader's time, in seconds since the epoch."""
    return tx.now_ns // SECOND_NS


def validate_lifetime(kind: CredentialKind, ttl_s: int) -> None:
    """Check a requested lifetime; 0 selects the default. Errors: InvalidArgument."""
    limits = LIFETIMES[kind]
    if not 0 <= ttl_s <= limits.max_s:
        raise InvalidArgument(
            f"the lifetime of a {kind} must be between 1 second and {limits.max_text}"
        )


def compute_expiry(kind: CredentialKind, ttl_s: int, login: Login, now_s: int) -> int:
    """Return when a new credential expires."""
    expires_s = now_s + (ttl_s or LIFETIMES[kind].default_s)
    return expires_s if login.max_expires_s is None else min(expires_s, login.max_expires_s)


def list_credentials(state: View | Transaction, user_id: str) -> list[Credential]:
    """Return a user's credentials, oldest first, including any that have expired."""
    stored = sorted(state.credentials.by(user=user_id), key=lambda item: item.meta.created_ns)
    return [item.credential for item in stored]


def find_valid_credential(tx: Transaction, credential_id: str) -> tuple[Credential, User] | None:
    """Return a credential and its user; None if it is unknown or has expired."""
    stored = tx.credentials.get(credential_id)
    if stored is None or stored.credential.Expires <= get_now_s(tx):
        return None
    return stored.credential, tx.users.require(stored.credential.UserID).user


def redeem_token(tx: Transaction, token_id: str) -> Login:
    """Return a token's login, consuming the token if it is one-time. Errors: Unauthenticated."""
    found = find_valid_credential(tx, token_id)
    if found is None or found[0].Kind not in _TOKEN_KINDS:
        raise Unauthenticated(
            "the token is used, revoked, expired or unknown: ask an administrator for a new one"
        )
    token, user = found
    if token.Kind is CredentialKind.TOKEN:
        return Login(user, f"login with the token {token.ID[:12]}", token.Expires, token.ID)
    tx.credentials.remove(token.ID)
    return Login(user, "login with a one-time token")


def add_credential(
    tx: Transaction, credential_id: str, kind: CredentialKind, login: Login, expires_s: int
) -> Credential:
    """Store a credential. Errors: Conflict if there are too many."""
    _enforce_limits(tx, kind, login)
    credential = Credential(
        ID=credential_id,
        Kind=kind,
        UserID=login.user.ID,
        Created=get_now_s(tx),
        Expires=expires_s,
        Description=login.description[:MAX_DESCRIPTION_CHARS],
        ParentID=login.parent_id,
    )
    tx.credentials.create(StoredCredential(id=credential_id, credential=credential))
    return credential


def revoke_credential(tx: Transaction, credential: Credential) -> None:
    """Remove a credential, and all credentials that were obtained with it."""
    revoked = {credential.ID}
    candidates = list_credentials(tx, credential.UserID)
    while children := {c.ID for c in candidates if c.ParentID in revoked} - revoked:
        revoked |= children
    remove_credentials(tx, (candidate for candidate in candidates if candidate.ID in revoked))


def remove_credentials(tx: Transaction, credentials: Iterable[Credential]) -> None:
    """Remove credentials; skip any that no longer exist."""
    for credential in credentials:
        if credential.ID in tx.credentials:
            tx.credentials.remove(credential.ID)


def _enforce_limits(tx: Transaction, kind: CredentialKind, login: Login) -> None:
    """Enforce the limits. At a user's limit, a login evicts the oldest credential of its kind."""
    user, now_s = login.user, get_now_s(tx)
    credentials = list_credentials(tx, user.ID)
    remove_credentials(tx, (c for c in credentials if c.Expires <= now_s))
    valid = [c for c in credentials if c.Expires > now_s]
    if kind not in _TOKEN_KINDS:
        is_session = kind is CredentialKind.SESSION
        same_kind = [c for c in valid if c.Kind is kind]
        if len(same_kind) >= (MAX_SESSIONS_PER_USER if is_session else MAX_CERTIFICATES_PER_USER):
            _revoke_oldest(tx, same_kind, login)
    elif sum(c.Kind in _TOKEN_KINDS for c in valid) >= MAX_TOKENS_PER_USER:
        raise Conflict(
            f"{user.Name} has {MAX_TOKENS_PER_USER} tokens, which is the limit: remove one with "
            "`skep token rm`"
        )
    if len(tx.credentials) >= MAX_CREDENTIALS:
        raise Conflict(
            f"the cluster has {MAX_CREDENTIALS} tokens and certificates, which is the limit: "
            "revoke some with `skep user revoke`"
        )


def _revoke_oldest(tx: Transaction, credentials: list[Credential], login: Login) -> None:
    """Revoke the oldest credential that the login does not descend from. Errors: Conflict."""
    ancestors, parent_id = set(), login.parent_id
    while (parent := tx.credentials.get(parent_id)) is not None:
        ancestors.add(parent_id)
        parent_id = parent.credential.ParentID
    oldest = next((c for c in credentials if c.ID not in ancestors), None)
    if oldest is None:
        raise Conflict(
            f"{login.user.Name} has {len(credentials)} {credentials[0].Kind}s, which is the limit"
        )
    revoke_credential(tx, oldest)
