"""The leader's access to Vault, for synced secrets."""

from __future__ import annotations

from typing import Protocol

from manager.secrets.vault.core.reading import VaultReading


class FieldSource(Protocol):
    """Reads stored values with the rights of a stack."""

    async def read(self, stack: str, role: str, path: str, *, is_polling: bool) -> VaultReading:
        """Return the fields at a path. An empty role is the swarm's.

        is_polling: no user waits, so a denial need not lead to a new login at once.
        Errors:  a subclass of VaultError; InvalidSpec for the swarm's settings.
        """
        ...
