"""Stored objects for access control: the policy, the user CA, users and their credentials."""

from __future__ import annotations

from typing import Final

from msgspec import Struct, field

from manager.state.objects.meta import StoredObject
from skep.api.stack_patterns import find_entry, is_stack_pattern
from skep.api.types.auth.access import AccessPolicy, Credential, CredentialKind, User

ACCESS_SETTINGS_ID: Final = "access"

# Placeholder defaults, needed because the store builds a blank object of each kind.
_NO_USER: Final = User(ID="", Name="")
_NO_CREDENTIAL: Final = Credential(
    ID="", Kind=CredentialKind.TOKEN, UserID="", Created=0, Expires=0
)


NO_SCOPE: Final = "-"
"""Stands for a scope's identity while a stack is in no scope."""


class FormerScope(Struct, frozen=True, kw_only=True):
    """A scope that a stack has left, at the time `until_ns` and after log entry `until_index`.

    If `stack` is a pattern, `exceptions` are the narrower entries, which have their own history.
    """

    stack: str
    scope_id: str
    until_ns: int
    until_index: int
    exceptions: tuple[str, ...] = ()

    def covers(self, stack: str) -> bool:
        """Return whether this is the past of a stack."""
        if not is_stack_pattern(self.stack):
            return stack == self.stack
        return find_entry((self.stack, *self.exceptions), stack) == self.stack


class SnapshotHandover(Struct, frozen=True, kw_only=True):
    """Gives a volume's snapshots up to `until_ns` from one scope to another."""

    stack: str
    volume: str
    from_scope_id: str
    to_scope_id: str
    until_ns: int


class AccessSettings(StoredObject, frozen=True, kw_only=True):
    """The access policy and the user CA: a singleton, created when the first policy is set.

    authority_certificate, authority_key: the CA of users' certificates, in PEM. It differs from the
    nodes' CA, so that a user's certificate is never accepted on the managers' gRPC port.
    former_scopes, handovers: oldest first. They outlive the policy, as the snapshots do.
    """

    policy: AccessPolicy | None = None
    authority_certificate: str = ""
    authority_key: str = ""
    former_scopes: list[FormerScope] = field(default_factory=list)
    handovers: list[SnapshotHandover] = field(default_factory=list)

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
