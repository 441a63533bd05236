"""BuildKit's server, whose libraries are loaded when the first client comes, and not before."""

from __future__ import annotations

import asyncio
import importlib
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, cast

from api.http.hijack import Duplex
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.progress.events import ProgressEvent

if TYPE_CHECKING:
    from engine.builder.buildkit.server import BuildKitServer


Trace = Callable[[Sequence[ProgressEvent]], Iterable[bytes]]
"""Encodes progress events as serialized `StatusResponse` messages."""


class DeferredBuildServer:
    """Fulfils `BuildServer` and `BuildSessions` by a server that is made at the first call."""

    def __init__(self, env: BuildEnv) -> None:
        self._env = env
        self._made: BuildKitServer | None = None

    async def serve(self, client: Duplex) -> None:
        """Fulfil `BuildServer.serve`."""
        await (await self._server()).serve(client)

    async def attend(self, client: Duplex, headers: Sequence[tuple[str, str]]) -> None:
        """Fulfil `BuildServer.attend`."""
        await (await self._server()).attend(client, headers)

    async def client(self, session_id: str) -> BuildClient:
        """Fulfil `BuildSessions.client`."""
        return await (await self._server()).client(session_id)

    async def tracer(self) -> Trace:
        """Fulfil `BuildSessions.tracer`."""
        return await (await self._server()).tracer()

    async def _server(self) -> BuildKitServer:
        if self._made is None:
            name = "engine.builder.buildkit.server"
            module = await asyncio.to_thread(importlib.import_module, name)
            if self._made is None:
                self._made = cast("BuildKitServer", module.BuildKitServer(self._env))
        return self._made
