"""The gRPC server, against grpcio's client."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import grpc.aio
import pytest

from protos.buildkit.control_pb2 import BytesMessage
from skep.api.errors import NotFound, SkepError, Unavailable
from skep.process.tasks import cancel
from skep.transport.h2.call import WINDOW_BYTES, Call
from skep.transport.h2.client import GrpcClient
from skep.transport.h2.server import GrpcServer, server_streaming_handler, unary_handler
from skep.transport.h2.status import to_grpc_code
from tests.fakes.carrier import SocketTransport, exchange_messages

LARGE = 3 * WINDOW_BYTES


class Service:
    """Test methods; `cancelled` is set when a handler is cancelled."""

    def __init__(self) -> None:
        self.started = asyncio.Event()
        self.cancelled = asyncio.Event()
        self.handlers = {
            "/t/Double": unary_handler(BytesMessage, self.double),
            "/t/Count": server_streaming_handler(BytesMessage, self.count),
            "/t/Echo": self.echo,
            "/t/Wait": self.wait,
            "/t/Refuse": self.refuse,
            "/t/Break": self.break_,
        }

    async def double(self, request: BytesMessage, call: Call) -> BytesMessage:
        return BytesMessage(data=request.data * 2)

    async def count(self, request: BytesMessage, call: Call) -> AsyncGenerator[BytesMessage, None]:
        for number in range(int(request.data)):
            yield BytesMessage(data=b"%d" % number)

    async def echo(self, call: Call) -> None:
        while messages := await call.receive():
            await call.send(*messages)

    async def wait(self, call: Call) -> None:
        self.started.set()
        try:
            await asyncio.Event().wait()
        finally:
            self.cancelled.set()

    async def refuse(self, call: Call) -> None:
        raise NotFound("no such thing: é %")

    async def break_(self, call: Call) -> None:
        raise ValueError("a bug")


def to_status(error: SkepError) -> tuple[int, str, bytes]:
    """Convert an error to the status that the server sends."""
    return to_grpc_code(error), error.message, b"more"


@pytest.fixture
async def service(tmp_path: Path) -> AsyncIterator[Service]:
    """Yield a service that listens on a unix socket."""
    service = Service()
    serving = set()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        serving.add(asyncio.current_task())
        await GrpcServer(SocketTransport(reader, writer), service.handlers, to_status).serve()
        writer.close()

    async with await asyncio.start_unix_server(serve, tmp_path / "s"):
        yield service
        await cancel(*serving)


@pytest.fixture
async def channel(service: Service, tmp_path: Path) -> AsyncIterator[grpc.aio.Channel]:
    """Yield a grpcio channel to the service."""
    limits = [(f"grpc.max_{way}_message_length", -1) for way in ("send", "receive")]
    async with grpc.aio.insecure_channel(f"unix:{tmp_path / 's'}", options=limits) as channel:
        yield channel


async def call_unary(channel: grpc.aio.Channel, method: str, data: bytes = b"") -> bytes:
    """Return the response of a unary method."""
    request = BytesMessage(data=data).SerializeToString()
    return BytesMessage.FromString(await channel.unary_unary(method)(request)).data


async def test_unary_call(channel: grpc.aio.Channel) -> None:
    assert await call_unary(channel, "/t/Double", b"ab") == b"abab"


async def test_response_larger_than_all_windows_arrives(channel: grpc.aio.Channel) -> None:
    assert len(await call_unary(channel, "/t/Double", bytes(LARGE))) == 2 * LARGE


async def test_server_streaming_call(channel: grpc.aio.Channel) -> None:
    request = BytesMessage(data=b"500").SerializeToString()

    responses = [
        BytesMessage.FromString(response).data
        async for response in channel.unary_stream("/t/Count")(request)
    ]

    assert [b"%d" % number for number in range(500)] == responses


async def test_calls_run_concurrently(channel: grpc.aio.Channel) -> None:
    responses = await asyncio.gather(
        *(call_unary(channel, "/t/Double", b"%d" % n) for n in range(100))
    )

    assert [b"%d" % n * 2 for n in range(100)] == responses


@pytest.mark.parametrize(
    ("method", "code", "message"),
    [
        ("/t/Refuse", grpc.StatusCode.NOT_FOUND, "no such thing: é %"),
        ("/t/Unknown", grpc.StatusCode.UNIMPLEMENTED, "unknown method /t/Unknown"),
        ("/t/Break", grpc.StatusCode.INTERNAL, "internal error: ValueError: a bug"),
    ],
)
async def test_error_status_carries_message_and_details(
    channel: grpc.aio.Channel, method: str, code: grpc.StatusCode, message: str
) -> None:
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await call_unary(channel, method)

    metadata: Any = raised.value.trailing_metadata()
    assert (code, message) == (raised.value.code(), raised.value.details())
    assert metadata["grpc-status-details-bin"] == b"more"


async def test_client_cancellation_cancels_the_handler(
    channel: grpc.aio.Channel, service: Service
) -> None:
    call = channel.unary_unary("/t/Wait")(b"")
    await service.started.wait()

    call.cancel()

    await service.cancelled.wait()
    assert await call_unary(channel, "/t/Double", b"a") == b"aa"


async def test_closed_connection_cancels_its_handlers(
    channel: grpc.aio.Channel, service: Service
) -> None:
    call = channel.unary_unary("/t/Wait")(b"")
    await service.started.wait()

    await channel.close()

    await service.cancelled.wait()
    assert call.done()


async def test_own_client_and_server_interoperate(service: Service, tmp_path: Path) -> None:
    carrier = SocketTransport(*await asyncio.open_unix_connection(tmp_path / "s"))
    client = GrpcClient(carrier)
    serving = asyncio.create_task(client.serve())

    responses = await exchange_messages(client, "/t/Echo", sent := [b"a", bytes(LARGE), b""])

    assert sent == responses
    carrier.close()
    await cancel(serving)


@pytest.mark.parametrize(
    "sent",
    [
        b"GET / HTTP/1.1\r\nHost: a\r\n\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\xff" * 9,
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\x01\x01\x04\0\0\0\x01\xff",
    ],
)
async def test_invalid_http2_closes_only_its_own_connection(
    channel: grpc.aio.Channel, tmp_path: Path, sent: bytes
) -> None:
    reader, writer = await asyncio.open_unix_connection(tmp_path / "s")
    writer.write(sent)

    await reader.read()

    assert await call_unary(channel, "/t/Double", b"a") == b"aa"
    writer.close()


async def test_calls_on_a_closed_connection_are_rejected(service: Service, tmp_path: Path) -> None:
    carrier = SocketTransport(*await asyncio.open_unix_connection(tmp_path / "s"))
    client = GrpcClient(carrier)
    carrier.close()
    await client.serve()

    with pytest.raises(Unavailable):
        await exchange_messages(client, "/t/Echo", [])
