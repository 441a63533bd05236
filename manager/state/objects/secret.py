"""Secrets, the records of their versions, and the reasons why synced ones do not follow Vault.

The managers send a secret's data only to nodes that run a task which uses it.
"""

from __future__ import annotations

from msgspec import Struct, field

from manager.state.objects.meta import StoredObject
from skep.api.types.contents import Cause
from skep.api.types.secrets import SecretSpec

NO_DATA_REASON = "has a value for each task, which the managers never store"
"""Why a label cannot name a leased secret, or the secret of a driver."""


class VersionRecord(Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """One line of a history. An object has several if rollbacks have made it current again.

    restored_number: the number that the object had before, if it is not new.
    """

    number: int
    created_ns: int
    author: str = ""
    cause: Cause = Cause.UNKNOWN
    restored_number: int = 0


class SyncProblem(StoredObject, frozen=True, kw_only=True):
    """A problem of one secret or, without a secret's name, of all. It is removed when it ends.

    is_rollback: nothing has failed, but a user has rolled back the value that Vault still has.
    """

    reason: str = ""
    secret_id: str = ""
    secret_name: str = ""
    stack: str = ""
    is_rollback: bool = False


class RemovedValue(Struct, frozen=True, kw_only=True, gc=False):
    """The digest of a removed version's data, with that version's first number and its creation.

    is_rotated: a rotation stored the value, and not a stack's file.
    """

    number: int
    created_ns: int
    salt: str
    digest: bytes
    is_rotated: bool


class Secret(StoredObject, frozen=True, kw_only=True):
    """A secret.

    is_internal: the managers created it for their own use, and it is hidden from users.
    records: its lines in the history of its name, oldest first.
    last_removed_number: the number of a later version that was removed, and is not given again.
    owner: read it with `get_owner`. A new version inherits it.
    removed_values: by these a deploy recognizes the old values of its name. Never show them.
    """

    spec: SecretSpec = field(default_factory=SecretSpec)
    is_internal: bool = False
    records: list[VersionRecord] = field(default_factory=list)
    last_removed_number: int = 0
    owner: str = ""
    removed_values: list[RemovedValue] = field(default_factory=list)

    def __repr__(self) -> str:
        return f"Secret(id={self.id!r}, name={self.spec.Name!r})"  # omits the secret data
