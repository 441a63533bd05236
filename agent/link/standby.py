"""An idle connection to the manager that is likely to become the next leader.

TLS handshakes are the largest cost of a large cluster's failover. With this connection, each node
completes its handshake in advance, while that manager is still a lightly loaded follower.
"""

from __future__ import annotations

from collections.abc import Callable

from agent.link.link import Link
from skep.pki.channels import Credentials


class StandbyConnection:
    """Holds at most one client. `connect` returns a new client for a manager's address."""

    def __init__(self, connect: Callable[[str, Credentials], Link]) -> None:
        self._connect = connect
        self._client: Link | None = None
        self._target: tuple[str, Credentials] | None = None

    async def open(self, address: str, credentials: Credentials) -> Link:
        """Return the cached client for this manager, replacing a client for any other target."""
        if self._client is None or self._target != (address, credentials):
            await self.close()
            self._client, self._target = self._connect(address, credentials), (address, credentials)
        return self._client

    def has(self, address: str) -> bool:
        """Return whether a client for this manager is cached."""
        return self._client is not None and self._target is not None and self._target[0] == address

    def take(self, address: str, credentials: Credentials) -> Link:
        """Return the cached client if it matches, or a new client. The caller must close it."""
        if self._client is None or self._target != (address, credentials):
            return self._connect(address, credentials)
        client, self._client = self._client, None
        return client

    async def close(self) -> None:
        """Close the cached client, if there is one."""
        client, self._client = self._client, None
        if client is not None:
            await client.connection.close()
