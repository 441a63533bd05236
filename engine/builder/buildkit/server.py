"""The BuildKit server: connects the gRPC services to client connections."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from weakref import WeakValueDictionary

from msgspec import Struct

from engine.builder.access.responses import redact_message
from engine.builder.build import release_result
from engine.builder.buildkit.bridge_service import BridgeService
from engine.builder.buildkit.builds import BuildRegistry
from engine.builder.buildkit.client import SessionClient
from engine.builder.buildkit.control_service import ControlService
from engine.builder.buildkit.errors import to_trailers
from engine.builder.buildkit.history import BuildHistory
from engine.builder.buildkit.history_records import HistoryContentService
from engine.builder.buildkit.sessions import SessionManager
from engine.builder.buildkit.solver import BuildKitSolver
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from protos.buildkit.control_pb2 import BytesMessage
from skep.api.access.control import CallCheck
from skep.api.access.redactor import Redactor
from skep.api.access.request import AccessRequest
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.http.hijack import Duplex
from skep.transport.h2.call import Call, Headers
from skep.transport.h2.server import GrpcServer, Handler

SESSION_METHOD = "/moby.buildkit.v1.Control/Session"

_CHUNK_BYTES = 1 << 20


class SessionTunnel:
    """Implements `ByteTransport` by tunneling a connection through a streaming gRPC call."""

    def __init__(self, call: Call) -> None:
        self._call = call

    async def read(self, limit: int = 65536) -> bytes:
        """Return all buffered bytes. The flow-control window bounds their size, not `limit`."""
        while messages := await self._call.receive():
            if data := b"".join(BytesMessage.FromString(message).data for message in messages):
                return data
        return b""

    async def write(self, data: bytes) -> None:
        """Implement `ByteTransport.write`."""
        for offset in range(0, len(data), _CHUNK_BYTES):
            message = BytesMessage(data=data[offset : offset + _CHUNK_BYTES])
            await self._call.send(message.SerializeToString())


class BuildPeer(Struct, frozen=True):
    """The identity and authorization hooks of a connected client.

    user:      the user name in the access policy; "" for local root, or if there is no policy.
    check:     authorizes each call.
    restrict:  returns the restricted build environment for an authorized call.
    """

    user: str
    check: CallCheck
    restrict: Callable[[BuildEnv, AccessRequest | None], BuildEnv]


@dataclass(eq=False)
class _UserState:
    """One user's sessions and builds. The builds are keyed by cache namespace."""

    sessions: SessionManager = field(default_factory=SessionManager)
    builds: dict[str, BuildRegistry] = field(default_factory=dict)


class BuildKitServer:
    """Serves BuildKit's services and sessions, and implements `BuildSessions`.

    Clients choose their own session and build IDs, so these IDs are tracked separately per user.
    """

    def __init__(self, env: BuildEnv) -> None:
        self._env = env
        self._users: WeakValueDictionary[str, _UserState] = WeakValueDictionary()
        self._histories: dict[Path, BuildHistory] = {}
        self.methods = [*self._create_handlers(env, _UserState()), SESSION_METHOD]

    async def serve(self, client: Duplex, peer: BuildPeer) -> None:
        """Serve gRPC calls on a client's connection, until either side closes it."""
        state = self._users.setdefault(peer.user, _UserState())
        tracked: set[BuildRegistry] = set()

        async def run(method: str, call: Call) -> None:
            async with peer.check(method) as request:
                if method == SESSION_METHOD:  # a session tunneled through this call
                    await state.sessions.serve(SessionTunnel(call), call.headers, peer.check)
                    return
                call.access = request
                _restrict_responses(call, request)
                env = peer.restrict(self._env, request)
                if (builds := _ensure_registry(env, state)) not in tracked:
                    tracked.add(builds)
                    connection.enter_context(builds.track_connection())
                await self._create_handlers(env, state)[method](call)

        handlers: dict[str, Handler] = {method: partial(run, method) for method in self.methods}
        with ExitStack() as connection:
            await GrpcServer(client, handlers, to_trailers).serve()

    async def get_client(self, env: BuildEnv, user: str, session_id: str) -> BuildClient:
        """Implement `BuildSessions.get_client`."""
        state = self._users.setdefault(user, _UserState())
        session = await state.sessions.get(session_id)
        return SessionClient(session=session, cache_dirs=env.cache_dirs)

    async def serve_session(self, client: Duplex, headers: Headers, peer: BuildPeer) -> None:
        """Serve a client's session until it closes."""
        state = self._users.setdefault(peer.user, _UserState())
        await state.sessions.serve(client, headers, peer.check)

    def _create_handlers(self, env: BuildEnv, state: _UserState) -> dict[str, Handler]:
        """Create the handlers for one call; `env` carries the caller's current permissions."""
        if env.history_dir not in self._histories:
            self._histories[env.history_dir] = BuildHistory(env.history_dir)
        history, builds = self._histories[env.history_dir], _ensure_registry(env, state)
        solver = BuildKitSolver(env=env, builds=builds, sessions=state.sessions)
        return {
            **ControlService(env, solver, builds, history).handlers(),
            **HistoryContentService(history).handlers(),
            **BridgeService(env, solver, builds).handlers(),
        }


def _ensure_registry(env: BuildEnv, state: _UserState) -> BuildRegistry:
    if env.namespace not in state.builds:
        state.builds[env.namespace] = BuildRegistry(partial(release_result, env))
    return state.builds[env.namespace]


def _restrict_responses(call: Call, request: AccessRequest | None) -> None:
    """Redact a restricted user's responses to list, inspect, watch and delete calls."""
    if request is None or (rights := request.rights) is UNRESTRICTED:
        return
    if request.operation.action in ("list", "inspect", "watch", "delete"):
        call.render = partial(redact_message, clearance=Redactor(request, rights).clearance)
