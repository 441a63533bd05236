"""Secrets. The managers send their data only to nodes that run a task which uses them."""

from __future__ import annotations

from msgspec import field

from api.types.secrets import SecretSpec
from manager.core.objects.meta import StoredObject


class Secret(StoredObject, frozen=True, kw_only=True):
    """A secret.

    is_internal: the managers created it for their own use, and it is hidden from users.
    """

    spec: SecretSpec = field(default_factory=SecretSpec)
    is_internal: bool = False

    def __repr__(self) -> str:
        return f"Secret(id={self.id!r}, name={self.spec.Name!r})"  # omits the secret data
