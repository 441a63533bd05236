"""Sessions of BuildKit's clients, for builds requested by `POST /build`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Protocol

from engine.builder.ports.client import BuildClient
from engine.builder.progress.events import News

Trace = Callable[[Sequence[News]], Iterable[bytes]]


class BuildSessions(Protocol):
    """Finds clients by session, and encodes progress for them."""

    async def client(self, session_id: str) -> BuildClient:
        """Return the client of a session; waits a moment for a late one. Errors: NotFound."""

    async def tracer(self) -> Trace:
        """Return an encoder of build progress in BuildKit's format."""
