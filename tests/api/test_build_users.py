"""BuildKit's sessions and builds belong to the user who opened them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from engine.builder.buildkit import sessions
from engine.routes import buildkit
from protos.buildkit.control_pb2 import SolveRequest
from protos.buildkit.gateway_pb2 import EvaluateRequest
from skep.api.access.request import AccessRequest
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import NotFound
from skep.api.http.app import Api
from skep.transport.h2.client import GrpcClient
from tests.api.served import serve
from tests.fakes.access import FakeAuditLog
from tests.fakes.builder import FakeBuilder
from tests.fakes.buildkit_client import FILES, connect_grpc, create_sync_handler, serve_session
from tests.fakes.carrier import exchange_messages

SOLVE = "/moby.buildkit.v1.Control/Solve"
EVALUATE = "/moby.buildkit.v1.frontend.LLBBridge/Evaluate"


class SharedDaemon(FakeAuditLog):
    """A BuildKit server whose next connection belongs to `user`."""

    def __init__(self, root: Path, connections: AsyncExitStack) -> None:
        super().__init__()
        self.root = root
        self.socket = root / "api.sock"
        self.builder = FakeBuilder(root)
        self.connections = connections
        self.user = ""

    def authorize(self, request: AccessRequest) -> None:
        request.user, request.checked_rights = self.user, UNRESTRICTED

    async def open_session(self, user: str) -> None:
        """Open the session `s`, whose context is a Dockerfile with the user's name."""
        self.user, context = user, self.root / user
        context.mkdir()
        (context / "Dockerfile").write_text(f"COPY {user} /\n")
        handlers = {FILES: create_sync_handler(context)}
        await self.connections.enter_async_context(serve_session(self.socket, "s", handlers))

    async def connect(self, user: str) -> GrpcClient:
        self.user = user
        return await self.connections.enter_async_context(connect_grpc(self.socket))


@pytest.fixture
async def daemon(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[SharedDaemon]:
    async with AsyncExitStack() as stack:
        daemon = SharedDaemon(tmp_path, stack)
        app = Api(daemon.access)
        app.state.build_server = daemon.builder.create_server(monkeypatch)
        app.include_router(buildkit.router)
        await stack.enter_async_context(serve(app, daemon.socket))
        yield daemon


async def build(calls: GrpcClient, ref: str = "r") -> None:
    request = SolveRequest(Ref=ref, Session="s", Frontend="dockerfile.v0")
    await exchange_messages(calls, SOLVE, [request.SerializeToString()])


async def test_build_cannot_use_another_users_session(
    daemon: SharedDaemon, monkeypatch: pytest.MonkeyPatch
) -> None:
    await daemon.open_session("ann")
    await build(await daemon.connect("ann"))
    monkeypatch.setattr(sessions, "_OPEN_TIMEOUT_S", 0)

    with pytest.raises(NotFound, match="no active session"):
        await build(await daemon.connect("bob"))


async def test_session_with_the_same_id_does_not_replace_another_users(
    daemon: SharedDaemon,
) -> None:
    await daemon.open_session("ann")
    await daemon.open_session("bob")

    await build(await daemon.connect("bob"))
    await build(await daemon.connect("ann"))

    assert daemon.builder.contexts == [
        {"Dockerfile": b"COPY bob /\n"},
        {"Dockerfile": b"COPY ann /\n"},
    ]


async def test_result_of_another_users_build_does_not_exist(daemon: SharedDaemon) -> None:
    await daemon.open_session("ann")
    calls, request = await daemon.connect("ann"), EvaluateRequest(Ref="r/0").SerializeToString()
    await build(calls)

    assert await exchange_messages(calls, EVALUATE, [request]) == [b""]
    with pytest.raises(NotFound, match="no such result"):
        await exchange_messages(await daemon.connect("bob"), EVALUATE, [request])
