"""Fake relays of followers."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from agent.link.connection import RelayRoute
from skep.api.errors import SkepError
from skep.pki.channels import Credentials

RELAYED = "relayed"


class FakeRelays:
    """Implements `Relays`. Each route has the dial address `RELAYED`."""

    def __init__(self) -> None:
        self.asked: list[tuple[str, str]] = []
        self.error: SkepError | None = None

    @asynccontextmanager
    async def open(
        self, relay_address: str, leader_address: str, credentials: Credentials
    ) -> AsyncIterator[RelayRoute]:
        """Record the request, and yield a route unless there is an `error`."""
        self.asked.append((relay_address, leader_address))
        if self.error is not None:
            raise self.error
        yield RelayRoute(
            dial_address=RELAYED,
            leader_address=leader_address,
            node_name="worker",
            relay_name="follower",
            leader_name="boss",
        )

    async def close(self) -> None:
        """Do nothing: there are no connections."""
