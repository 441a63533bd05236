"""Interface to the managers' relay, which carries a node's connections to the leader."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager
from typing import Protocol

from msgspec import Struct

from skep.pki.channels import Credentials


class RelayRoute(Struct, frozen=True, kw_only=True):
    """A relayed route to the leader. Connections to `dial_address` arrive at `leader_address`."""

    dial_address: str
    leader_address: str
    node_name: str
    relay_name: str
    leader_name: str


class Relays(Protocol):
    """Opens routes through followers."""

    def open(
        self, relay_address: str, leader_address: str, credentials: Credentials
    ) -> AbstractAsyncContextManager[RelayRoute]:
        """Open a route for the duration of the block. Established connections stay open after.

        Errors:  SkepError if the manager does not relay; Unsupported if it predates 0.4.0.
        """
        ...

    async def close(self) -> None:
        """Close all relayed connections."""
        ...
