"""A fake of the locks on the managers' disks."""

from __future__ import annotations

from skep.pki.keyring import kek_digest


class FakeAutolock:
    """Implements `Autolock`. `digest` identifies the key that the disks are locked with."""

    def __init__(self) -> None:
        self.digest = ""

    def is_adopted(self, unlock_key: bytes) -> bool:
        """Return whether the disks are locked with the key."""
        return self.digest == (kek_digest(unlock_key) if unlock_key else "")

    async def adopt(self, unlock_key: bytes) -> None:
        """Lock the disks with the key."""
        self.digest = kek_digest(unlock_key) if unlock_key else ""

    async def adopt_locally(self, digest: str) -> None:
        """Lock the disks with the key that has this digest."""
        self.digest = digest
