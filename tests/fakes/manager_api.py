"""A fake HTTP client of the local manager, with prepared responses."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from agent.swarm.ports.manager import Header, ManagerRequest, ResponseStream


@dataclass
class FakeManagerResponse:
    """Implements `ResponseStream`."""

    status: int = 200
    content: bytes = b""
    headers: Sequence[Header] = ()

    hijacked = None

    def buffered_body(self) -> bytes | None:
        """Return the body."""
        return self.content

    async def iter_chunks(self) -> AsyncIterator[bytes]:
        """Yield the body."""
        yield self.content


@dataclass
class FakeManagerClient:
    """Implements `ManagerClient`; `responses` are keyed by method and target."""

    responses: dict[tuple[bytes, bytes], FakeManagerResponse] = field(default_factory=dict)
    requests: list[ManagerRequest] = field(default_factory=list)

    @asynccontextmanager
    async def send(self, request: ManagerRequest) -> AsyncIterator[ResponseStream]:
        """Record the request, and yield its response."""
        self.requests.append(request)
        yield self.responses.get((request.method, request.target), FakeManagerResponse())
