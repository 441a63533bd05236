"""Limits on the memory that a client can use, and on the headers that a request can gain."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path

import pytest
from fastapi import Request
from starlette.responses import Response

from skep.api.access.control import ALLOW_ALL
from skep.api.http.app import Api
from skep.api.http.bodies import BufferedResponse, JsonResponse, read_body
from skep.api.http.framing import HEAD_LIMIT_BYTES
from skep.api.http.hijack import get_connection
from skep.api.http.routing import Router
from tests.api.served import Client, parse_reply, serve

_RESPONSE_BYTES = 1 << 20
_CHUNKED = b"POST /headers HTTP/1.1\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n"


@pytest.fixture
def unsent_bytes() -> list[int]:
    """Provide the size of the server's write buffer at the start of each `GET /large`."""
    return []


@pytest.fixture
async def client(tmp_path: Path, unsent_bytes: list[int]) -> AsyncIterator[Client]:
    app = Api(ALLOW_ALL)
    router = Router()

    @router.get("/large")
    async def get_large(request: Request) -> Response:
        unsent_bytes.append(get_connection(request.scope).transport.get_write_buffer_size())
        return BufferedResponse(200, [], bytes(_RESPONSE_BYTES))

    @router.post("/headers")
    async def list_headers(request: Request) -> Response:
        await read_body(request)
        return JsonResponse([name.decode() for name, _ in request.scope["headers"]])

    app.include_router(router)

    async with serve(app, tmp_path / "api.sock") as client:
        yield client


async def exchange(client: Client, data: bytes) -> bytes:
    reader, writer = await client.open()
    with closing(writer):
        writer.write(data)
        return await asyncio.wait_for(reader.read(), 20)


async def test_pipelined_request_waits_until_earlier_responses_are_read(client, unsent_bytes):
    last = b"GET /large HTTP/1.1\r\nConnection: close\r\n\r\n"

    responses = await exchange(client, b"GET /large HTTP/1.1\r\n\r\n" * 9 + last)

    assert responses.count(b"HTTP/1.1 200") == 10
    assert max(unsent_bytes) <= 64 << 10


async def test_trailers_do_not_become_headers(client):
    response = await exchange(client, _CHUNKED + b"0\r\nAuthorization: Bearer skep_1\r\n\r\n")

    assert parse_reply(response).json() == ["transfer-encoding", "connection"]


async def test_endless_trailer_is_refused(client):
    response = await exchange(client, _CHUNKED + b"0\r\nName: " + b"x" * 8 * HEAD_LIMIT_BYTES)

    assert parse_reply(response).status == 431


async def test_request_behind_trailers_cannot_evade_the_limits(client, unsent_bytes):
    first = _CHUNKED.replace(b"close", b"keep-alive") + b"0\r\nName: x\r\n\r\n"

    response = await exchange(client, first + b"GET /large HTTP/1.1\r\nConnection: close\r\n\r\n")

    assert (parse_reply(response).status, unsent_bytes) == (400, [])


async def test_invalid_body_after_the_response_gets_no_second_response(client: Client) -> None:
    reader, writer = await client.open()
    with closing(writer):
        writer.write(b"POST /nowhere HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n")
        await reader.readuntil(b'page not found"}\n')

        writer.write(b"not a chunk size\r\n")

        assert await asyncio.wait_for(reader.read(), 20) == b""
