"""The interface to autolock, which encrypts the managers' keys with the unlock key."""

from __future__ import annotations

from typing import Protocol


class Autolock(Protocol):
    """Applies changes to the cluster's unlock key. A key of b"" means that autolock is off.

    A manager *adopts* an unlock key by re-encrypting its own keys on disk with it.
    """

    def is_adopted(self, unlock_key: bytes) -> bool:
        """Return whether this manager's keys on disk are encrypted with `unlock_key`."""
        ...

    async def adopt(self, unlock_key: bytes) -> None:
        """Make all reachable managers adopt the key, waiting a limited time for them.

        Call this only after the key has been sent to a client.
        """
        ...

    async def adopt_locally(self, digest: str) -> None:
        """Adopt the key with the given digest on this manager only; "" turns autolock off."""
        ...
