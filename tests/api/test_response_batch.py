"""Responses to reads that arrive together."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from starlette.responses import Response

from agent.adapters.manager_http import ManagerHttp
from agent.adapters.manager_shortcut import ManagerShortcut
from skep.api.access.control import ALLOW_ALL
from skep.api.http.app import Api
from skep.api.http.bodies import JsonResponse
from skep.api.http.listeners import ListenerAccess, UnixAddress, listen
from skep.api.http.routing import Router
from skep.api.http.server import ApiServer
from tests.api.served import Client, parse_reply

CLIENT_COUNT = 3


class Daemon:
    """A server whose route responds once all clients have asked."""

    def __init__(self, directory: Path) -> None:
        self.client = Client(directory / "api.sock")
        self.barrier = asyncio.Barrier(CLIENT_COUNT)
        self.has_responded = asyncio.Event()
        app, router = Api(ALLOW_ALL), Router()

        @router.get("/echo/{text}")
        async def echo(text: str) -> Response:
            await self.barrier.wait()
            self.has_responded.set()
            return JsonResponse(text)

        app.include_router(router)
        shortcut = ManagerShortcut(ManagerHttp(directory / "manager.sock"), lambda: False)
        listeners = listen([UnixAddress(self.client.path)], ListenerAccess())
        self.server = ApiServer(app, listeners, [], shortcut)


@pytest.fixture
async def daemon(tmp_path: Path) -> AsyncIterator[Daemon]:
    daemon = Daemon(tmp_path)
    await daemon.server.start()
    yield daemon
    await daemon.server.stop(0.1)


async def send_all(daemon: Daemon, stack: ExitStack, data: bytes) -> list[asyncio.StreamReader]:
    streams = [await daemon.client.open() for _ in range(CLIENT_COUNT)]
    for number, (_, writer) in enumerate(streams):
        stack.enter_context(closing(writer)).write(data.replace(b"#", b"%d" % number))
    return [reader for reader, _ in streams]


async def test_each_client_gets_its_own_responses_in_order(daemon: Daemon) -> None:
    requests = b"GET /echo/a# HTTP/1.1\r\n\r\nGET /echo/b# HTTP/1.1\r\nConnection: close\r\n\r\n"
    with ExitStack() as stack:
        for number, reader in enumerate(await send_all(daemon, stack, requests)):
            assert (await reader.read()).split(b'"')[1::2] == [b"a%d" % number, b"b%d" % number]


async def test_stop_sends_the_deferred_responses(daemon: Daemon) -> None:
    with ExitStack() as stack:
        readers = await send_all(daemon, stack, b"GET /echo/a HTTP/1.1\r\n\r\n")
        await daemon.has_responded.wait()

        await daemon.server.stop(20)

        for reader in readers:
            assert parse_reply(await reader.read()).body == b'"a"\n'
