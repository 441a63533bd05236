"""Pings detect a dead peer whose connection stays open, and tolerate a manager that is busy."""

from __future__ import annotations

import asyncio
import ctypes
import fcntl
import socket
import struct
import termios
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Any

import grpc
import pytest

from protos.errors import translate_rpc_errors
from skep.api.errors import Unavailable
from skep.pki import channels
from skep.pki.channels import open_channel, open_upload_channel
from skep.pki.manager_channel import open_manager_channel
from skep.transport.methods import RpcMethod
from tests.rpc.servers import build_open_server, new_manager_credentials, serve_on_loopback
from tests.support.waiting import until

# The ping interval (1 or 2 s), the ping timeout (2 s), and a margin for a busy machine.
_LIMIT_S = 6.5
_SLOW_BYTES_PER_S = 350_000
_DOWNLOAD_BYTES = 1_500_000
_UPLOAD_BYTES = 4_000_000  # more than the relay's socket holds
_SO_ATTACH_FILTER = 26
_DROP_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))  # BPF: return 0


def has_unacknowledged_output(tcp_socket: socket.socket) -> bool:
    return any(fcntl.ioctl(tcp_socket, termios.TIOCOUTQ, bytes(4)))


class Relay:
    """A TCP proxy that can fail without closing its connections."""

    def __init__(self, address: str) -> None:
        self._host, _, self._port = address.partition(":")
        self._is_open = asyncio.Event()
        self._is_open.set()
        self._is_slow = False
        self._tasks: set[asyncio.Task[None]] = set()
        self._writers: list[asyncio.StreamWriter] = []

    def freeze(self) -> None:
        """Stop forwarding, like a process that hangs: the kernel still acknowledges packets."""
        self._is_open.clear()

    def slow_down(self) -> None:
        """Limit the rate, and buffer little, like a slow link."""
        self._is_slow = True
        for writer in self._writers:
            writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)

    async def cut(self) -> None:
        """Drop all packets, like a host without power."""
        sockets = [writer.get_extra_info("socket") for writer in self._writers]
        # The filter only drops input, so a retransmission would still be a sign of life.
        await until(lambda: not any(map(has_unacknowledged_output, sockets)))
        program = struct.pack("HP", 1, ctypes.addressof(_DROP_ALL))
        for tcp_socket in sockets:
            tcp_socket.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, program)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Proxy one connection to the server."""
        upstream_reader, upstream_writer = await asyncio.open_connection(
            self._host, self._port, limit=1 << 14
        )
        self._writers += [writer, upstream_writer]
        for source, target in ((reader, upstream_writer), (upstream_reader, writer)):
            self._tasks.add(asyncio.create_task(self._forward(source, target)))

    def close(self) -> None:
        """Stop all forwarding tasks, and close the connections."""
        for task in self._tasks:
            task.cancel()
        for writer in self._writers:
            writer.transport.abort()

    async def _forward(self, source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            while data := await source.read(65536):
                await self._is_open.wait()
                target.write(data)
                if self._is_slow:
                    await asyncio.sleep(len(data) / _SLOW_BYTES_PER_S)


@dataclass
class Harness:
    """A client's stream through a relay; `ended` is set when the server cancels the handler."""

    channel: Any
    messages: AsyncIterator[bytes]
    relay: Relay
    ended: asyncio.Event


@asynccontextmanager
async def open_stream(connect: Any) -> AsyncIterator[Harness]:
    """Yield a stream that has delivered its first message."""
    credentials, ended = new_manager_credentials(), asyncio.Event()

    async def stream(_request: bytes, _context: object) -> AsyncIterator[bytes]:
        try:
            yield b"hello"
            await asyncio.Event().wait()
        finally:
            ended.set()

    async def download(_request: bytes, _context: object) -> bytes:
        return bytes(_DOWNLOAD_BYTES)

    server = build_open_server(credentials)
    server.add_method(RpcMethod("/t/Download"), download)
    server.add_method(RpcMethod("/t/Stream", has_response_stream=True), stream)
    async with AsyncExitStack() as stack:
        relay = Relay(await stack.enter_async_context(serve_on_loopback(server)))
        listener = await asyncio.start_server(relay.serve, "127.0.0.1", 0)
        stack.callback(relay.close)
        stack.callback(listener.close)
        port = listener.sockets[0].getsockname()[1]
        channel = await stack.enter_async_context(connect(f"127.0.0.1:{port}", credentials))
        messages = aiter(channel.unary_stream("/t/Stream")(b"", wait_for_ready=True))
        assert await anext(messages) == b"hello"
        yield Harness(channel, messages, relay, ended)


async def test_manager_detects_a_dead_node() -> None:
    """The node's tasks can then be rescheduled long before its heartbeat times out."""
    async with open_stream(open_channel) as harness, asyncio.timeout(_LIMIT_S):
        harness.relay.freeze()

        await harness.ended.wait()


async def test_node_detects_a_dead_manager_when_it_sends() -> None:
    async with open_stream(open_channel) as harness, asyncio.timeout(_LIMIT_S):
        await harness.relay.cut()

        heartbeat = harness.channel.unary_unary("/t/Heartbeat")(b"")

        for pending in (anext(harness.messages), heartbeat):
            with pytest.raises(Unavailable), translate_rpc_errors():
                await pending


async def test_ping_may_wait_behind_data_on_a_slow_link(monkeypatch) -> None:
    # The relay shares this process, so a longer timeout leaves a margin for a busy machine.
    monkeypatch.setattr("skep.transport.server._PING_INTERVAL_S", 0.1)
    monkeypatch.setattr("skep.transport.server._PING_TIMEOUT_S", 2.5)
    async with open_stream(open_channel) as harness:
        harness.relay.slow_down()

        response = await harness.channel.unary_unary("/t/Download")(b"")

        assert len(response) == _DOWNLOAD_BYTES
        assert not harness.ended.is_set()


@pytest.mark.parametrize(("round_trip_s", "is_overdue"), [(0.001, True), (0.15, False)])
async def test_ping_on_a_distant_link_may_be_retransmitted(
    monkeypatch, round_trip_s: float, is_overdue: bool
) -> None:
    credentials = new_manager_credentials()
    server = build_open_server(credentials)
    async with serve_on_loopback(server) as address, open_channel(address, credentials) as channel:
        await channel.channel_ready()
        (connection,) = server.connections
        monkeypatch.setattr(
            "skep.transport.connection.measure_round_trip_s", lambda _: round_trip_s
        )
        monkeypatch.setattr("skep.transport.connection.measure_silence_s", lambda _: 2.5)

        assert (connection._compute_ping_wait_s(2.5) <= 0) == is_overdue


async def test_managers_detect_each_others_dead_host() -> None:
    async with open_stream(open_manager_channel) as harness, asyncio.timeout(_LIMIT_S):
        await harness.relay.cut()

        await harness.ended.wait()
        with pytest.raises(Unavailable, match="does not answer pings"):
            await anext(harness.messages)


async def test_streams_outlast_an_idle_node_and_a_stalled_manager(monkeypatch) -> None:
    options = {**dict(channels._CLIENT_OPTIONS), "grpc.keepalive_time_ms": 1000}
    monkeypatch.setattr(channels, "_CLIENT_OPTIONS", tuple(options.items()))
    async with (
        open_stream(open_channel) as node,
        open_stream(open_channel) as waiting_node,
        open_stream(open_upload_channel) as uploading_node,
        open_stream(open_manager_channel) as manager,
    ):
        uploading_node.relay.freeze()
        upload = uploading_node.channel.unary_unary("/t/Download")(bytes(_UPLOAD_BYTES))
        waiting_node.relay.freeze()
        manager.relay.freeze()

        with suppress(TimeoutError):
            async with asyncio.timeout(_LIMIT_S):
                await node.ended.wait()

        assert not node.ended.is_set()
        assert waiting_node.channel.get_state() is grpc.ChannelConnectivity.READY
        assert not upload.done()
        assert not manager.ended.is_set()
        assert manager.channel.get_connection() is not None
