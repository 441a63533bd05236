"""Secrets. The managers send their data only to nodes that run a task which uses them."""

from __future__ import annotations

from msgspec import Struct, field

from manager.state.objects.meta import StoredObject
from manager.state.objects.version_record import VersionRecord
from skep.api.types.secrets import SecretSpec

NO_DATA_REASON = "has a value for each task, which the managers never store"
"""Why a label cannot name a leased secret, or the secret of a driver."""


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
