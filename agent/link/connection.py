"""Interfaces of the connection to a manager, and of the relay through a follower."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import AbstractAsyncContextManager
from typing import Protocol

from msgspec import Struct

from skep.pki.channels import Credentials


class Connection(Protocol):
    """A connection to one manager. It carries encoded messages, and connects on first use.

    Its methods raise the SkepError that the manager has raised, or Unavailable without an answer.
    """

    async def call(self, path: str, request: bytes, timeout_s: float) -> bytes:
        """Send a request, and return the response. Errors: also Expired."""
        ...

    def watch(self, path: str, request: bytes) -> AsyncGenerator[bytes, None]:
        """Send a request, and yield the responses until the manager ends the stream."""
        ...

    async def upload(self, path: str, requests: AsyncIterator[bytes]) -> bytes:
        """Send requests with backpressure, without delaying other calls; return the response."""
        ...

    async def close(self) -> None:
        """Close the connection, and fail its calls."""
        ...


class Connector(Protocol):
    """Opens connections to managers."""

    async def prepare_remote(self) -> None:
        """Perform the slow setup that `connect` needs for a manager on another node."""

    def connect(self, address: str, credentials: Credentials) -> Connection:
        """Return a connection to the manager at host:port."""
        ...

    async def check_port(self, address: str) -> None:
        """Wait until host:port accepts a TCP connection. Errors: Unavailable, with the reason."""
        ...


class RelayRoute(Struct, frozen=True, kw_only=True):
    """A relayed route to the leader. Connections to `dial_address` arrive at `leader_address`."""

    dial_address: str
    leader_address: str
    node_name: str
    relay_name: str
    leader_name: str


class Relays(Protocol):
    """Opens routes to the leader through follower managers."""

    def open(
        self, relay_address: str, leader_address: str, credentials: Credentials
    ) -> AbstractAsyncContextManager[RelayRoute]:
        """Open a route for the duration of the block. Established connections outlive it.

        Errors:  SkepError if the manager does not relay; Unsupported if it predates 0.4.0.
        """
        ...

    async def close(self) -> None:
        """Close all relayed connections."""
        ...
