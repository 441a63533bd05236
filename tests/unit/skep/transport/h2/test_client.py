"""The gRPC client, against grpcio's server."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import grpc.aio
import pytest

from skep.api.errors import NotFound, Unavailable, Unsupported
from skep.process.tasks import cancel
from skep.transport.h2.call import MESSAGE_LIMIT_BYTES, WINDOW_BYTES
from skep.transport.h2.client import GrpcClient
from tests.fakes.carrier import SocketTransport, exchange_messages, receive_all

LARGE = 3 * WINDOW_BYTES


class Peer(grpc.GenericRpcHandler):
    """Streaming methods on raw bytes, which need no protobuf types."""

    def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler[Any, Any] | None:
        method = getattr(self, details.method.removeprefix("/t/"), None)
        return method and grpc.stream_stream_rpc_method_handler(method)

    async def echo(self, messages: AsyncIterator[bytes], context: Any) -> AsyncIterator[bytes]:
        async for message in messages:
            yield message

    async def headers(self, _: AsyncIterator[bytes], context: Any) -> AsyncIterator[bytes]:
        for name, value in context.invocation_metadata():
            yield f"{name}={value}".encode()

    async def refuse(self, _: AsyncIterator[bytes], context: Any) -> AsyncIterator[bytes]:
        yield b"begun"
        await context.abort(grpc.StatusCode.NOT_FOUND, "no such thing: é %")


@pytest.fixture
async def client(tmp_path: Path) -> AsyncIterator[GrpcClient]:
    """Yield a connected client."""
    async with connect(tmp_path / "s") as client:
        yield client


@asynccontextmanager
async def connect(path: Path) -> AsyncIterator[GrpcClient]:
    """Yield a client that is connected to a grpcio server."""
    limits = ("max_send_message_length", "max_receive_message_length")
    limits += ("max_metadata_size", "absolute_max_metadata_size")
    server = grpc.aio.server(options=[(f"grpc.{name}", 1 << 30) for name in limits])
    server.add_generic_rpc_handlers((Peer(),))
    server.add_insecure_port(f"unix:{path}")
    await server.start()
    socket = SocketTransport(*await asyncio.open_unix_connection(path))
    client = GrpcClient(socket)
    serving = asyncio.create_task(client.serve())
    try:
        yield client
    finally:
        socket.close()
        await cancel(serving)
        await server.stop(None)


async def test_messages_arrive_in_order(client: GrpcClient) -> None:
    sent = [b"%d" % number for number in range(2000)]

    assert sent == await exchange_messages(client, "/t/echo", sent)


async def test_message_larger_than_all_windows_passes_both_ways(client: GrpcClient) -> None:
    sent = [bytes(LARGE), b"", b"x" * LARGE]

    assert sent == await exchange_messages(client, "/t/echo", sent)


async def test_slow_reader_applies_backpressure(client: GrpcClient) -> None:
    """Unread data never exceeds the window, however much the peer has to send."""
    async with client.call("/t/echo") as call:
        call.send_nowait(*([bytes(64 << 10)] * 200))
        call.finish()
        first = await call.receive()
        await exchange_messages(client, "/t/echo", [b"meanwhile"])

        second = await call.receive()

        assert sum(map(len, second)) <= WINDOW_BYTES
        assert len(first) + len(second) + len(await receive_all(call)) == 200


async def test_long_metadata_arrives(client: GrpcClient) -> None:
    metadata = [("dir-name", "context"), ("followpaths", "y" * 50_000)]

    responses = await exchange_messages(client, "/t/headers", [], metadata)

    assert {f"{name}={value}".encode() for name, value in metadata} <= set(responses)


async def test_peer_status_is_raised_with_its_message(client: GrpcClient) -> None:
    async with client.call("/t/refuse") as call:
        assert await call.receive() == [b"begun"]
        with pytest.raises(NotFound, match="no such thing: é %"):
            await call.receive()


async def test_unknown_method_is_unsupported(client: GrpcClient) -> None:
    with pytest.raises(Unsupported):
        await exchange_messages(client, "/t/nothing", [])


async def test_oversized_message_closes_the_connection(client: GrpcClient) -> None:
    with pytest.raises(Unavailable, match="message larger than max"):
        await exchange_messages(client, "/t/echo", [bytes(MESSAGE_LIMIT_BYTES + 1)])


async def test_cancelled_call_does_not_affect_other_calls(client: GrpcClient) -> None:
    async with client.call("/t/echo") as cancelled:
        cancelled.send_nowait(b"a")
        await cancelled.receive()

    assert await exchange_messages(client, "/t/echo", [b"b"]) == [b"b"]
    with pytest.raises(Unavailable):
        await cancelled.receive()


async def test_calls_fail_when_the_peer_disconnects(tmp_path: Path) -> None:
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(connect(tmp_path / "s"))
        async with client.call("/t/echo") as call:
            call.send_nowait(b"a")
            await call.receive()
            await stack.aclose()

            with pytest.raises(Unavailable, match="closed the connection"):
                await call.receive()
    with pytest.raises(Unavailable, match="closed the connection"):
        await exchange_messages(client, "/t/echo", [])
