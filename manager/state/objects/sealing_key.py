"""The keys of sealed secrets. They leave the managers only in the cluster's backup."""

from __future__ import annotations

from manager.state.objects.meta import StoredObject
from skep.api.types.deploys.sealed_secrets import SealingKeyState


class SealingKey(StoredObject, frozen=True, kw_only=True):
    """An AES-256 key. Its id is random, and `key` is empty once it is retired."""

    state: SealingKeyState = SealingKeyState.ACTIVE
    key: bytes = b""

    def __repr__(self) -> str:
        return f"SealingKey(id={self.id!r}, state={self.state.value!r})"  # omits the key
