"""A node's connections to Vault."""

from __future__ import annotations

from skep.vault.client import VaultClient
from skep.vault.core.settings import VaultSettings


class VaultPool:
    """Keeps a client for each address. A lease stays with the Vault that granted it."""

    def __init__(self) -> None:
        self._clients: dict[tuple[str, bytes, str], VaultClient] = {}

    def connect(self, settings: VaultSettings) -> VaultClient:
        """Return the client for these settings."""
        key = settings.address, settings.ca_pem, settings.namespace
        if key not in self._clients:
            self._clients[key] = VaultClient(*key)
        return self._clients[key]

    async def aclose(self) -> None:
        """Close all connections."""
        for client in self._clients.values():
            await client.close()
