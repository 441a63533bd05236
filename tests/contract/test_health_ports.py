"""The health ports that report a node's tasks to load balancers, with misbehaving clients."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, suppress

import pytest
import pytest_asyncio

from engine.overlay.adapters.health_ports import HealthServers
from tests.support.ports import free_port

_REQUEST = b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"


@pytest_asyncio.fixture
async def port() -> AsyncIterator[int]:
    """Yield the health port of a service with two tasks."""
    number = free_port()
    servers = HealthServers()
    await servers.set_counts({number: ("web", 2)})
    yield number
    await servers.set_counts({})


async def test_idle_clients_do_not_block_health_checks(port: int) -> None:
    """The server closes idle connections, oldest first."""
    before = _count_open_files()
    async with AsyncExitStack() as stack:
        idle_readers = []
        for _ in range(200):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            stack.callback(writer.close)
            writer.write(b"GET /")
            idle_readers.append(reader)

        assert b" 200 OK" in await _exchange(port, _REQUEST)
        for idle_reader in idle_readers[:130]:
            assert await _read_all(idle_reader) == b""
        assert _count_open_files() - before <= 200 + 64


@pytest.mark.parametrize(
    "sent",
    [b"", b"\0" * 100 + b"\r\n\r\n", os.urandom(5000), b"GET / HTTP/1.1\r\nX: " + b"x" * 5_000_000],
    ids=["nothing", "zeros", "noise", "endless"],
)
async def test_invalid_request_gets_no_200(port: int, sent: bytes) -> None:
    """A client that aborts its request does not affect the next client."""
    for _ in range(5):
        _, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(sent)
        writer.transport.abort()
    assert b" 200 OK" not in await _exchange(port, sent, half_close=True)

    assert b'"localEndpoints": 2' in await _exchange(port, _REQUEST)


async def _exchange(port: int, request: bytes, *, half_close: bool = False) -> bytes:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with suppress(ConnectionError):
        writer.write(request)
        await writer.drain()
        if half_close:
            writer.write_eof()
    response = await _read_all(reader)
    writer.close()
    return response


async def _read_all(reader: asyncio.StreamReader) -> bytes:
    with suppress(ConnectionError):
        return await asyncio.wait_for(reader.read(), 30)
    return b""


def _count_open_files() -> int:
    return len(os.listdir("/proc/self/fd"))
