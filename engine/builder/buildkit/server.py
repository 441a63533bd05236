"""The BuildKit server: connects the gRPC services to client connections."""

from __future__ import annotations

from functools import partial

from api.access.control import CallCheck
from api.http.hijack import Duplex
from engine.builder.build import release_result
from engine.builder.buildkit.bridge_service import BridgeService
from engine.builder.buildkit.builds import BuildRegistry
from engine.builder.buildkit.client import SessionClient
from engine.builder.buildkit.control_service import ControlService
from engine.builder.buildkit.errors import to_trailers
from engine.builder.buildkit.history import BuildHistory
from engine.builder.buildkit.history_content import HistoryContentService
from engine.builder.buildkit.http2.call import Call, Headers
from engine.builder.buildkit.http2.server import GrpcServer, Handler
from engine.builder.buildkit.lazy_server import TraceEncoder
from engine.builder.buildkit.progress import encode_trace
from engine.builder.buildkit.sessions import SessionManager
from engine.builder.buildkit.solver import BuildKitSolver
from engine.builder.buildkit.tunnel import SessionTunnel
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv

SESSION_METHOD = "/moby.buildkit.v1.Control/Session"


class BuildKitServer:
    """Serves BuildKit's services and sessions, and implements `BuildSessions`."""

    def __init__(self, env: BuildEnv) -> None:
        self._cache_dirs = env.cache_dirs
        self._sessions = SessionManager()
        self._builds = BuildRegistry(partial(release_result, env))
        solver = BuildKitSolver(env=env, builds=self._builds, sessions=self._sessions)
        history = BuildHistory(env.history_dir)
        self._handlers = {
            **ControlService(env, solver, self._builds, history).handlers(),
            **HistoryContentService(history).handlers(),
            **BridgeService(env, solver, self._builds).handlers(),
        }

    async def serve(self, client: Duplex, check: CallCheck) -> None:
        """Serve gRPC calls on a client's connection, until either side closes it."""
        handlers: dict[str, Handler] = {
            **self._handlers,
            SESSION_METHOD: partial(self._serve_tunneled_session, check),
        }
        checked: dict[str, Handler] = {
            method: partial(_run_checked, check, method, handler)
            for method, handler in handlers.items()
        }
        with self._builds.track_connection():
            await GrpcServer(client, checked, to_trailers).serve()

    async def get_client(self, session_id: str) -> BuildClient:
        """Implement `BuildSessions.get_client`."""
        session = await self._sessions.get(session_id)
        return SessionClient(session=session, cache_dirs=self._cache_dirs)

    async def get_trace_encoder(self) -> TraceEncoder:
        """Implement `BuildSessions.get_trace_encoder`."""
        return encode_trace

    async def serve_session(self, client: Duplex, headers: Headers, check: CallCheck) -> None:
        """Serve a client's session until it closes."""
        await self._sessions.serve(client, headers, check)

    async def _serve_tunneled_session(self, check: CallCheck, call: Call) -> None:
        """Serve a session tunneled through this call, until the client closes it."""
        await self._sessions.serve(SessionTunnel(call), call.headers, check)


async def _run_checked(check: CallCheck, method: str, handler: Handler, call: Call) -> None:
    async with check(method):
        await handler(call)
