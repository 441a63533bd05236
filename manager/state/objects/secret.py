"""Secrets, their version history, and their Vault sync problems.

The managers send a secret's data only to nodes that run a task which uses it.
"""

from __future__ import annotations

from msgspec import Struct, field

from manager.state.objects.meta import StoredObject
from skep.api.types.deploys.contents import Cause
from skep.api.types.secrets import SecretSpec

NO_DATA_REASON = "has a value for each task, which the managers never store"
"""The error text for a label that must read a leased or driver-provided secret."""


class VersionRecord(Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """An entry in the version history. A version gets a new entry when a rollback restores it.

    restored_number: the version's previous number if it was restored; 0 for a new version.
    """

    number: int
    created_ns: int
    author: str = ""
    cause: Cause = Cause.UNKNOWN
    restored_number: int = 0


class SyncProblem(StoredObject, frozen=True, kw_only=True):
    """An unresolved Vault sync problem. It affects all secrets if `secret_name` is empty.

    is_rollback: the cause is not a failed sync but a user's rollback of the secret; Vault still
                 holds the newer value.
    """

    reason: str = ""
    secret_id: str = ""
    secret_name: str = ""
    stack: str = ""
    is_rollback: bool = False


class RemovedValue(Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """The digest of a removed version's data, with its original number and creation time.

    is_rotated: the value came from a rotation rather than from a stack file.
    variables: for an env file, the digests of the values that the next version has replaced.
    """

    number: int
    created_ns: int
    salt: str
    digest: bytes
    is_rotated: bool
    variables: list[bytes] = field(default_factory=list)


class Revocation(StoredObject, frozen=True, kw_only=True):
    """A revoked version of the secret `name`. It has the version's id, and outlives the secret.

    digests: the values that the scope of the stack `owner` may no longer use. Never expose them.
    """

    name: str = ""
    owner: str = ""
    records: list[VersionRecord] = field(default_factory=list)
    digests: list[bytes] = field(default_factory=list)


class Secret(StoredObject, frozen=True, kw_only=True):
    """A secret.

    is_internal: the managers created it for their own use, and it is hidden from users.
    records: this object's entries in the secret's version history, oldest first.
    last_removed_number: the number of a newer version that was removed; numbers are never reused.
    owner: the owning stack, which a new version inherits; read it with `get_owner`.
    removed_values: digests that let a deploy recognize the secret's old values. Never expose them.
    """

    spec: SecretSpec = field(default_factory=SecretSpec)
    is_internal: bool = False
    records: list[VersionRecord] = field(default_factory=list)
    last_removed_number: int = 0
    owner: str = ""
    removed_values: list[RemovedValue] = field(default_factory=list)

    def __repr__(self) -> str:
        return f"Secret(id={self.id!r}, name={self.spec.Name!r})"  # omits the secret data
