"""Several requests on one connection, and the timer that closes it when it is idle."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path

import pytest
from starlette.responses import Response

from skep.api.access.control import ALLOW_ALL
from skep.api.http.app import Api
from skep.api.http.bodies import EmptyResponse
from skep.api.http.listeners import ListenerAccess, UnixAddress, listen
from skep.api.http.routing import Router
from skep.api.http.server import ApiServer
from tests.api.served import Client, serve


class Routes:
    """Records the task of each request. `/linger` goes on after its response, `/wait` before."""

    def __init__(self) -> None:
        self.tasks: list[asyncio.Task[object]] = []
        self.waiting = asyncio.Event()
        self.released = asyncio.Event()
        self.app = Api(ALLOW_ALL)
        router = Router()

        @router.get("/quick")
        async def quick() -> Response:
            self.tasks.append(asyncio.current_task())
            return EmptyResponse()

        @router.get("/linger")
        async def linger() -> Response:
            async def respond(scope, receive, send) -> None:
                await (await quick())(scope, receive, send)
                await self.released.wait()

            return respond

        @router.get("/wait")
        async def wait() -> Response:
            self.waiting.set()
            await self.released.wait()
            return EmptyResponse()

        @router.get("/large")
        async def large() -> Response:
            return Response(bytes(8 << 20))

        self.app.include_router(router)


@pytest.fixture
async def routes() -> Routes:
    return Routes()


@pytest.fixture
async def client(routes: Routes, tmp_path: Path) -> AsyncIterator[Client]:
    async with serve(routes.app, tmp_path / "api.sock") as client:
        yield client


async def get_in_turn(client: Client, *paths: str) -> None:
    reader, writer = await client.open()
    with closing(writer):
        for path in paths:
            writer.write(f"GET {path} HTTP/1.1\r\n\r\n".encode())
            assert b" 204 " in await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), 20)


async def test_request_does_not_wait_for_the_cleanup_of_the_previous_one(client, routes) -> None:
    await get_in_turn(client, "/linger", "/quick")
    routes.released.set()

    assert len(set(routes.tasks)) == 2
    await asyncio.wait_for(asyncio.gather(*routes.tasks), 20)


async def test_idle_timer_closes_a_connection_only_between_requests(
    routes, tmp_path, monkeypatch
) -> None:
    monkeypatch.setattr("skep.api.http.framing.KEEP_ALIVE_S", 0.2)
    async with serve(routes.app, tmp_path / "api.sock") as client, asyncio.timeout(20):
        busy_reader, busy = await client.open()
        busy.write(b"GET /wait HTTP/1.1\r\n\r\n")
        idle_reader, idle = await client.open()
        with closing(busy), closing(idle):
            assert await idle_reader.read() == b""
            routes.released.set()

            assert b" 204 " in await busy_reader.read()


async def test_idle_timer_closes_a_connection_whose_body_stalls_after_the_response(
    routes, tmp_path, monkeypatch
) -> None:
    monkeypatch.setattr("skep.api.http.framing.KEEP_ALIVE_S", 0.2)
    async with serve(routes.app, tmp_path / "api.sock") as client, asyncio.timeout(20):
        reader, writer = await client.open()
        with closing(writer):
            writer.write(b"GET /quick HTTP/1.1\r\nContent-Length: 1\r\n\r\n")

            assert b" 204 " in await reader.read()


async def test_stop_does_not_wait_for_a_client_to_read_a_finished_response(
    routes, tmp_path
) -> None:
    path = tmp_path / "api.sock"
    server = ApiServer(routes.app, listen([UnixAddress(path)], ListenerAccess()), [])
    await server.start()
    reader, writer = await Client(path).open()
    with closing(writer):
        writer.write(b"GET /large HTTP/1.1\r\n\r\n")
        await reader.readuntil(b"\r\n\r\n")

        await asyncio.wait_for(server.stop(grace_s=3600), 20)


async def test_stop_waits_for_a_pending_response_and_then_closes(routes, tmp_path) -> None:
    path = tmp_path / "api.sock"
    server = ApiServer(routes.app, listen([UnixAddress(path)], ListenerAccess()), [])
    await server.start()
    reader, writer = await Client(path).open()
    with closing(writer):
        async with asyncio.timeout(20):
            writer.write(b"GET /wait HTTP/1.1\r\n\r\n")
            await routes.waiting.wait()
            stopping = asyncio.create_task(server.stop(grace_s=3600))
            await asyncio.sleep(0)
            routes.released.set()

            assert await reader.read() == b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n"
            await stopping


async def test_request_follows_a_response_that_filled_the_write_buffer(client) -> None:
    reader, writer = await client.open()
    with closing(writer):
        async with asyncio.timeout(20):
            writer.write(b"GET /large HTTP/1.1\r\n\r\nGET /quick HTTP/1.1\r\n\r\n")
            await reader.readuntil(b"\r\n\r\n")

            assert await reader.readexactly(8 << 20) == bytes(8 << 20)
            assert await reader.readline() == b"HTTP/1.1 204 No Content\r\n"


async def test_repeated_request_is_not_affected_by_changes_to_an_earlier_scope(tmp_path) -> None:
    seen = []

    async def app(scope, receive, send) -> None:
        seen.append((scope["path"], scope["query_string"], [*scope["headers"]], await receive()))
        scope["path"] = scope["state"]["user"] = "changed"
        scope["headers"].clear()
        await EmptyResponse()(scope, receive, send)

    async with serve(app, tmp_path / "api.sock") as client, asyncio.timeout(20):
        reader, writer = await client.open()
        with closing(writer):
            writer.write(b"GET /a%20b?c HTTP/1.1\r\nHost: x\r\n\r\n" * 3)
            for _ in range(3):
                await reader.readuntil(b"\r\n\r\n")

    no_body = {"type": "http.request", "body": b"", "more_body": False}
    assert seen == [("/a b", b"c", [(b"host", b"x")], no_body)] * 3
