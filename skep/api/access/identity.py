"""Resolve a principal to the user and group names that grants use."""

from __future__ import annotations

from typing import Final, Protocol

from msgspec import Struct

from skep.api.access.principal import SERVICE_PREFIX, Principal, PrincipalKind
from skep.api.errors import Unauthenticated
from skep.api.types.auth.access import AccessPolicy, Credential, CredentialKind, User

UNIX_PREFIX: Final = "unix:"
CERTIFICATE_PREFIX: Final = "cert:"
ANONYMOUS_USER: Final = "anonymous"

_CREDENTIAL_KINDS: Final = {
    PrincipalKind.LOGIN: (CredentialKind.CERTIFICATE,),
    PrincipalKind.TOKEN: (CredentialKind.TOKEN, CredentialKind.SESSION),
}


class AccessSource(Protocol):
    """The policy, users and credentials that a process knows. The methods never block."""

    def get_policy(self) -> AccessPolicy | None:
        """Return the policy, as the same object until it changes; None if there is none."""
        ...

    def find_credential(self, credential_id: str) -> tuple[Credential, User] | None:
        """Return a credential and its user; None if either does not exist."""
        ...

    def find_user(self, name: str) -> User | None:
        """Return the user with a name, or None. This may read all users."""
        ...


class UserIdentity(Struct, frozen=True):
    """A user's name and groups, and the expiry of the credential in seconds since the epoch."""

    user: str
    groups: tuple[str, ...] = ()
    expires_s: int | None = None


def identify(principal: Principal, source: AccessSource, now_s: float) -> UserIdentity:
    """Return the user behind a principal. Errors: Unauthenticated."""
    match principal.kind:
        case PrincipalKind.UNIX_USER:
            return _add_prefix(UNIX_PREFIX, principal.name.rpartition("@")[0], principal.groups)
        case PrincipalKind.LOGIN | PrincipalKind.TOKEN:
            return _identify_by_credential(principal, source, now_s)
        case PrincipalKind.CERTIFICATE:
            return _add_prefix(CERTIFICATE_PREFIX, principal.name, principal.groups)
        case PrincipalKind.SERVICE:
            return UserIdentity(SERVICE_PREFIX + principal.name)
        case PrincipalKind.ANONYMOUS:
            return UserIdentity(ANONYMOUS_USER)
        case _:
            raise Unauthenticated("this request needs a login: run `skep login`")


def _add_prefix(prefix: str, user: str, groups: tuple[str, ...]) -> UserIdentity:
    return UserIdentity(prefix + user, tuple([prefix + group for group in groups]))


def _identify_by_credential(
    principal: Principal, source: AccessSource, now_s: float
) -> UserIdentity:
    kinds = _CREDENTIAL_KINDS[principal.kind]
    found = source.find_credential(principal.credential_id)
    if found is None or found[0].Kind not in kinds:
        raise Unauthenticated(f"the {kinds[0]} is revoked, expired or unknown: log in again")
    credential, user = found
    if credential.Expires <= now_s:
        raise Unauthenticated(f"the {credential.Kind} of {user.Name} has expired: log in again")
    return UserIdentity(user.Name, tuple(user.Groups), credential.Expires)
