"""BuildKit's protocol as routes use it: they hand over whole connections."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from api.http.hijack import Duplex


class BuildServer(Protocol):
    """Serves BuildKit's clients, such as `docker build`."""

    async def serve(self, client: Duplex) -> None:
        """Answer a client's calls until either side ends the connection."""

    async def attend(self, client: Duplex, headers: Sequence[tuple[str, str]]) -> None:
        """Serve a session, in which builds request the client's files and secrets, until it ends.

        `headers` are those of the client's request, with names in lower case; they name the
        session.
        """
