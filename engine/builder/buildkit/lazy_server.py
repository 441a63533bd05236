"""A lazy proxy for the BuildKit server, which imports the gRPC libraries on first use."""

from __future__ import annotations

import asyncio
import importlib
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, cast

from msgspec import Struct

from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.progress.events import ProgressEvent
from skep.api.access.control import CallCheck
from skep.api.access.request import AccessRequest
from skep.api.http.hijack import Duplex

if TYPE_CHECKING:
    from engine.builder.buildkit.server import BuildKitServer


TraceEncoder = Callable[[Sequence[ProgressEvent]], Iterable[bytes]]
"""Encodes progress events as serialized `StatusResponse` messages."""


class BuildPeer(Struct, frozen=True):
    """The client of a connection.

    user:      its name in grants; "" for local root, and without a policy.
    check:     the access check of each call.
    restrict:  returns the environment for a call that has passed the check.
    """

    user: str
    check: CallCheck
    restrict: Callable[[BuildEnv, AccessRequest | None], BuildEnv]


class LazyBuildServer:
    """Creates the `BuildKitServer` on the first call, and forwards all calls to it."""

    def __init__(self, env: BuildEnv) -> None:
        self._env = env
        self._instance: BuildKitServer | None = None

    async def serve(self, client: Duplex, peer: BuildPeer) -> None:
        """Serve gRPC calls on a client's connection, until either side closes it."""
        await (await self._load_server()).serve(client, peer)

    async def serve_session(
        self, client: Duplex, headers: Sequence[tuple[str, str]], peer: BuildPeer
    ) -> None:
        """Serve a session, through which builds get files and secrets, until it closes.

        `headers` are the HTTP request headers, with lowercase names; they carry the session ID.
        """
        await (await self._load_server()).serve_session(client, headers, peer)

    async def get_client(self, env: BuildEnv, user: str, session_id: str) -> BuildClient:
        """Implement `BuildSessions.get_client`."""
        return await (await self._load_server()).get_client(env, user, session_id)

    async def get_trace_encoder(self) -> TraceEncoder:
        """Implement `BuildSessions.get_trace_encoder`."""
        return await (await self._load_server()).get_trace_encoder()

    async def _load_server(self) -> BuildKitServer:
        if self._instance is None:
            name = "engine.builder.buildkit.server"
            module = await asyncio.to_thread(importlib.import_module, name)
            if self._instance is None:
                self._instance = cast("BuildKitServer", module.BuildKitServer(self._env))
        return self._instance
