"""BuildKit's services on the connections of clients."""

from __future__ import annotations

from functools import partial

from api.http.hijack import Duplex
from engine.builder.build import release
from engine.builder.buildkit.bridge_service import Bridge
from engine.builder.buildkit.builds import Builds
from engine.builder.buildkit.client import SessionClient
from engine.builder.buildkit.control_service import Control
from engine.builder.buildkit.deferred import Trace
from engine.builder.buildkit.errors import describe
from engine.builder.buildkit.history import BuildHistory
from engine.builder.buildkit.history_content import PastContent
from engine.builder.buildkit.http2.call import Headers
from engine.builder.buildkit.http2.server import Server
from engine.builder.buildkit.progress import trace
from engine.builder.buildkit.sessions import Sessions
from engine.builder.buildkit.solver import Solver
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv


class BuildKitServer:
    """Fulfils `BuildServer`, and `BuildSessions` for builds that come another way."""

    def __init__(self, env: BuildEnv) -> None:
        self._cache_dirs = env.cache_dirs
        self._sessions = Sessions()
        self._builds = Builds(partial(release, env))
        solver = Solver(env=env, builds=self._builds, sessions=self._sessions)
        history = BuildHistory(env.history_dir)
        self._handlers = {
            **Control(env, solver, self._builds, history).handlers(),
            **PastContent(history).handlers(),
            **Bridge(env, solver, self._builds).handlers(),
        }

    async def serve(self, client: Duplex) -> None:
        """Fulfil `BuildServer.serve`."""
        with self._builds.connection():
            await Server(client, self._handlers, describe).serve()

    async def client(self, session_id: str) -> BuildClient:
        """Fulfil `BuildSessions.client`."""
        session = await self._sessions.find(session_id)
        return SessionClient(session=session, cache_dirs=self._cache_dirs)

    async def tracer(self) -> Trace:
        """Fulfil `BuildSessions.tracer`."""
        return trace

    async def attend(self, client: Duplex, headers: Headers) -> None:
        """Fulfil `BuildServer.attend`."""
        await self._sessions.serve(client, headers)
