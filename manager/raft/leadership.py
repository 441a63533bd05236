"""Interfaces for finding the leader, and for forwarding API requests to it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from skep.api.access.principal import SYSTEM, Principal


@dataclass(frozen=True, slots=True)
class ApiRequest:
    """A client's HTTP request. Header names are lowercase, and `query` omits the leading `?`."""

    method: str
    path: str
    query: bytes
    headers: tuple[tuple[bytes, bytes], ...]
    body: bytes
    principal: Principal = SYSTEM


@dataclass(frozen=True, slots=True)
class ApiResponse:
    """The complete response to a request."""

    status: int
    headers: tuple[tuple[bytes, bytes], ...]
    body: bytes


class Leadership(Protocol):
    """A manager's view of the cluster's leadership."""

    @property
    def is_leader(self) -> bool:
        """Whether this manager believes that it is the leader."""
        ...

    @property
    def leader_address(self) -> str | None:
        """The leader's address, `host:port`; None if unknown."""
        ...

    @property
    def extra_election_timeout_s(self) -> float:
        """Extra time, beyond the default, that may pass before an election starts."""
        ...

    def count_slow_link_bytes(self) -> int:
        """Return a byte counter that increases while entries are arriving over a slow link."""
        ...

    async def wait_leader_lost(self, address: str) -> None:
        """Wait until the manager at this address is known to have lost leadership."""
        ...

    async def read_barrier(self) -> None:
        """Wait until the local state includes everything committed before the call.

        Errors:  Unavailable if there is no leader for a few seconds.
        """
        ...


class LeaderClient(Protocol):
    """Sends API requests to the leader."""

    async def connect(self, address: str) -> None:
        """Connect to the manager at this address. Errors: Unreachable."""
        ...

    async def forward(self, address: str, request: ApiRequest) -> ApiResponse:
        """Forward an API request to the manager at `address`. Call `connect` first.

        Errors:  NotLeader, Unreachable: the request had no effect. OutcomeUnknown: the connection
                 broke after the request was sent.
        """
        ...
