"""Limit the TLS connections whose clients have not presented a valid credential."""

from __future__ import annotations

import asyncio
from typing import Final

from skep.api.access.failures import to_client_network

MAX_CONNECTIONS: Final = 512
ON_AUTHENTICATED_KEY: Final = "on_authenticated"
"""The key in a scope's state for the function that exempts its connection from the limit."""


class UnauthenticatedConnections:
    """The connections that count against the limit, keyed by protocol object.

    Past the limit, the oldest connection from the address with the most connections is aborted.
    If new connections were refused instead, one client could lock out all users.
    """

    def __init__(self) -> None:
        self._networks: dict[object, str] = {}
        self._by_network: dict[str, dict[object, asyncio.Transport]] = {}

    def add(self, protocol: object, transport: asyncio.Transport) -> None:
        """Count a new connection, and abort another if there are too many."""
        address = str((transport.get_extra_info("peername") or ("",))[0])
        network = self._networks[protocol] = to_client_network(address)
        self._by_network.setdefault(network, {})[protocol] = transport
        if len(self._networks) > MAX_CONNECTIONS:
            oldest, oldest_transport = next(iter(max(self._by_network.values(), key=len).items()))
            self.discard(oldest)
            oldest_transport.abort()

    def discard(self, protocol: object) -> None:
        """Stop counting a connection. Idempotent."""
        if (network := self._networks.pop(protocol, None)) is not None:
            del self._by_network[network][protocol]
            if not self._by_network[network]:
                del self._by_network[network]
