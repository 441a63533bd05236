"""Attach over a WebSocket, with a container in memory."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from itertools import cycle
from pathlib import Path

import pytest
from wsproto.frame_protocol import Opcode

from engine.routes.containers_io import router
from skep.api.access.control import ALLOW_ALL
from skep.api.http.app import Api
from skep.api.types.containers import ContainerConfig
from tests.api.served import Client, serve
from tests.fakes.container_io import ContainerHarness

HANDSHAKE = (
    "Connection: keep-alive, Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
)


@pytest.fixture
async def harness(tmp_path: Path) -> ContainerHarness:
    """Return a harness with a running container that has stdin."""
    harness = ContainerHarness(tmp_path)
    harness.add(config=ContainerConfig(OpenStdin=True))
    return harness


@pytest.fixture
async def client(harness: ContainerHarness, tmp_path: Path) -> AsyncIterator[Client]:
    """Yield a client of a server that has only these routes."""
    app = Api(ALLOW_ALL)
    app.include_router(router)
    app.state.containers_env = harness.env
    async with serve(app, tmp_path / "api.sock") as client:
        yield client


class WebSocketClient:
    """A websocket's client side."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer
        self.head = b""

    @classmethod
    async def open(cls, client: Client, headers: str = HANDSHAKE) -> WebSocketClient:
        """Send the handshake."""
        websocket = cls(*await client.open())
        target = "/containers/web/attach/ws?stream=1&stdin=1&stdout=1&stderr=1"
        websocket.writer.write(f"GET {target} HTTP/1.1\r\nHost: x\r\n{headers}\r\n".encode())
        async with asyncio.timeout(10):
            websocket.head = await websocket.reader.readuntil(b"\r\n\r\n")
        return websocket

    def send(self, opcode: Opcode, payload: bytes) -> None:
        """Send one masked frame."""
        mask = b"\x01\x02\x03\x04"
        head = bytes((0x80 | opcode, 0x80 | len(payload)))
        self.writer.write(
            head + mask + bytes(byte ^ key for byte, key in zip(payload, cycle(mask)))
        )

    async def read(self, count: int) -> bytes:
        """Read `count` bytes from the server."""
        async with asyncio.timeout(10):
            return await self.reader.readexactly(count)


async def test_output_comes_in_binary_frames_without_headers(
    harness: ContainerHarness, client: Client
) -> None:
    """As in Docker, stdout and stderr are not multiplexed."""
    socket = await WebSocketClient.open(client)
    stream = harness.monitor.streams[harness.bundle][0]

    stream.output(2, b"hello")
    frame = await socket.read(7)
    stream.end()
    harness.exit()
    last = await socket.read(4)

    assert b"101 Switching Protocols" in socket.head
    assert b"s3pPLMBiTxaQ9kYGzzhZRbK+xOo=" in socket.head
    assert frame == b"\x82\x05hello"
    assert last == bytes.fromhex("880203e8")


async def test_frames_are_input_and_pings_are_answered(
    harness: ContainerHarness, client: Client
) -> None:
    """Both text and binary frames are input."""
    socket = await WebSocketClient.open(client)
    stream = harness.monitor.streams[harness.bundle][0]

    socket.send(Opcode.PING, b"?")
    pong = await socket.read(3)
    socket.send(Opcode.TEXT, b"typed")
    socket.send(Opcode.CLOSE, b"\x03\xe8")
    closing = await socket.read(4)

    assert (pong, closing) == (b"\x8a\x01?", bytes.fromhex("880203e8"))
    assert stream.typed == b"typed"


async def test_invalid_frame_closes_with_protocol_error(client: Client) -> None:
    socket = await WebSocketClient.open(client)

    socket.writer.write(b"\x82\x01x")

    assert await socket.read(4) == bytes.fromhex("880203ea")


@pytest.mark.parametrize(
    "headers",
    [
        "",
        HANDSHAKE.replace("13", "8"),
        HANDSHAKE.replace("Connection", "X"),
        "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n",
    ],
)
async def test_invalid_handshake_is_400(client: Client, headers: str) -> None:
    socket = await WebSocketClient.open(client, headers)

    assert socket.head.startswith(b"HTTP/1.1 400 ")
    socket.writer.close()
