"""The interface to autolock, which encrypts the managers' keys with the unlock key."""

from __future__ import annotations

from typing import Protocol


class Autolock(Protocol):
    """Applies a change of the cluster's unlock key. A key of b"" means that autolock is off."""

    def is_adopted(self, unlock_key: bytes) -> bool:
        """Return whether this manager's disk is locked with the key."""
        ...

    async def adopt(self, unlock_key: bytes) -> None:
        """Lock all reachable managers with a key already sent to a client, subject to a timeout."""
        ...

    async def adopt_locally(self, digest: str) -> None:
        """Lock only this manager with the key that has this digest; "" turns autolock off."""
        ...
