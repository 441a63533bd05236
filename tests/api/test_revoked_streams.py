"""The bytes that a client receives when its stream loses its rights."""

import asyncio

import pytest

from skep.api.access.control import AccessControl
from skep.api.access.request import OwnedObject
from skep.api.http.app import Api
from skep.api.http.bodies import StreamResponse
from skep.api.http.enforcer import PolicyEnforcer
from skep.api.http.hijack import UpgradeResponse
from skep.api.http.listeners import ListenerAccess, TcpAddress, listen
from skep.api.http.routing import Router
from skep.api.http.server import ApiServer
from tests.fakes.access_source import FakeAccessSource, build_policy


def create_router(hang) -> Router:
    router = Router()

    @router.get("/cluster/backup")
    @router.post("/images/load")
    async def hang_before_response() -> StreamResponse:
        return await hang()

    @router.get("/events")
    async def hang_in_response() -> StreamResponse:
        async def generate():
            yield b"first"
            await hang()

        return StreamResponse(generate())

    @router.get("/containers/web/attach/ws")
    async def hang_after_upgrade() -> UpgradeResponse:
        return UpgradeResponse(lambda _: hang())

    return router


@pytest.fixture
async def revoke_during():
    """Send a request, revoke its rights once its route hangs, and return the bytes after `seen`."""
    is_hanging, source = asyncio.Event(), FakeAccessSource(None)

    async def hang():
        is_hanging.set()
        await asyncio.Event().wait()

    async def revoke_during(request: str, seen: bytes = b"") -> bytes:
        reader, writer = await asyncio.open_connection(*listeners[0].socket.getsockname())
        writer.write(f"{request} HTTP/1.1\r\nHost: skep\r\nConnection: close\r\n\r\n".encode())
        await is_hanging.wait()
        if seen:
            await reader.readuntil(seen)
        source.policy = build_policy()
        enforcer.end_revoked_streams()
        try:
            return await reader.read()
        finally:
            writer.close()

    enforcer = PolicyEnforcer(source, lambda _: OwnedObject(""))
    app = Api(AccessControl(enforcer))
    app.include_router(create_router(hang))
    listeners = listen([TcpAddress("127.0.0.1", 0)], ListenerAccess())
    server = ApiServer(app, listeners, [])
    await server.start()
    yield revoke_during
    await server.stop(0.1)


async def test_download_that_has_not_begun_is_refused_with_a_reason(revoke_during):
    response = await revoke_during("GET /cluster/backup")

    assert response.startswith(b"HTTP/1.1 403 ")
    assert b"the user's rights changed" in response


@pytest.mark.parametrize(
    ("request_line", "seen"),
    [
        ("GET /events", b"first\r\n"),
        ("GET /containers/web/attach/ws", b"\r\n\r\n"),
        ("POST /images/load", b""),
    ],
)
async def test_open_stream_or_write_is_cut_off(revoke_during, request_line, seen):
    assert await revoke_during(request_line, seen) == b""
