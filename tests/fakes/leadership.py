"""Fakes of `Leadership` and `LeaderClient`, controlled by the test."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from manager.raft.leadership import ApiRequest, ApiResponse
from skep.api.swarm_errors import NoLeader

Serve = Callable[[ApiRequest], Awaitable[ApiResponse]]


class FakeLeadership:
    """Implements `Leadership`: is the leader, follows one at an address, or knows none."""

    def __init__(self, *, is_leader: bool = True, leader_address: str | None = None) -> None:
        self.is_leader = is_leader
        self.leader_address = leader_address
        self.barriers = 0
        self.extra_election_timeout_s = 0.0
        self._changed = asyncio.Event()

    def set_leader(self, *, is_leader: bool, leader_address: str | None) -> None:
        """Change the leader."""
        self.is_leader, self.leader_address = is_leader, leader_address
        self._changed.set()
        self._changed = asyncio.Event()

    def count_slow_link_bytes(self) -> int:
        """Return 0: the links are fast."""
        return 0

    async def wait_leader_lost(self, address: str) -> None:
        """Return once the leader is no longer at this address."""
        while self.leader_address == address:
            await self._changed.wait()

    async def read_barrier(self) -> None:
        """Count the call; raise NoLeader without a leader."""
        if not self.is_leader and self.leader_address is None:
            raise NoLeader
        self.barriers += 1


class FakeLeader:
    """Implements `LeaderClient`, with a request handler for each manager's address."""

    def __init__(self, managers: dict[str, Serve] | None = None) -> None:
        self.managers = managers or {}
        self.requests: list[tuple[str, ApiRequest]] = []

    async def connect(self, address: str) -> None:
        """Return immediately for a known address; hang for any other."""
        if address not in self.managers:
            await asyncio.Event().wait()

    async def forward(self, address: str, request: ApiRequest) -> ApiResponse:
        """Record the request, and pass it to the manager's handler."""
        self.requests.append((address, request))
        return await self.managers[address](request)
