"""Stored objects for access control: the policy, the user CA, users and their credentials."""

from __future__ import annotations

from typing import Final

from manager.state.objects.meta import StoredObject
from skep.api.types.access import AccessPolicy, Credential, CredentialKind, User

ACCESS_SETTINGS_ID: Final = "access"

# Placeholder defaults, needed because the store builds a blank object of each kind.
_NO_USER: Final = User(ID="", Name="")
_NO_CREDENTIAL: Final = Credential(
    ID="", Kind=CredentialKind.TOKEN, UserID="", Created=0, Expires=0
)


class AccessSettings(StoredObject, frozen=True, kw_only=True):
    """The access policy and the user CA: a singleton, created when the first policy is set.

    authority_certificate, authority_key: the CA of users' certificates, in PEM. It differs from the
    nodes' CA, so that a user's certificate is never accepted on the managers' gRPC port.
    """

    policy: AccessPolicy | None = None
    authority_certificate: str = ""
    authority_key: str = ""

    def __repr__(self) -> str:
        return f"AccessSettings(meta={self.meta!r})"  # omits the private key


class StoredUser(StoredObject, frozen=True, kw_only=True):
    """A user, stored under the user's id."""

    user: User = _NO_USER


class StoredCredential(StoredObject, frozen=True, kw_only=True):
    """A credential, stored under the credential's id."""

    credential: Credential = _NO_CREDENTIAL


class UsedIdToken(StoredObject, frozen=True, kw_only=True):
    """An ID token that was used for a login. Its id is the token's digest.

    expires_s:  in seconds since the epoch. The next login after that time removes the object.
    """

    expires_s: int = 0
