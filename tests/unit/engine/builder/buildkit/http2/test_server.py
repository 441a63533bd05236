"""Calls of grpcio's own client, answered here."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import grpc.aio
import pytest

from api.errors import NotFound, SkepError, Unavailable
from engine.builder.buildkit.http2.call import WINDOW_BYTES, Call
from engine.builder.buildkit.http2.client import Client
from engine.builder.buildkit.http2.methods import many, one
from engine.builder.buildkit.http2.server import Server
from engine.builder.buildkit.http2.status import code_of
from process.tasks import cancel
from protos.buildkit.control_pb2 import BytesMessage
from tests.fakes.carrier import SocketCarrier, exchanged

LARGE = 3 * WINDOW_BYTES


class Service:
    """A few methods; `cancelled` tells that a call was given up."""

    def __init__(self) -> None:
        self.began = asyncio.Event()
        self.cancelled = asyncio.Event()
        self.handlers = {
            "/t/Double": one(BytesMessage, self.double),
            "/t/Count": many(BytesMessage, self.count),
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
        self.began.set()
        try:
            await asyncio.Event().wait()
        finally:
            self.cancelled.set()

    async def refuse(self, call: Call) -> None:
        raise NotFound("no such thing: é %")

    async def break_(self, call: Call) -> None:
        raise ValueError("a bug")


def describe(error: SkepError) -> tuple[int, str, bytes]:
    """Return an error as the server sends it."""
    return code_of(error), error.message, b"more"


@pytest.fixture
async def service(tmp_path: Path) -> AsyncIterator[Service]:
    """Lend a service that answers on a unix socket."""
    service = Service()
    serving = set()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        serving.add(asyncio.current_task())
        await Server(SocketCarrier(reader, writer), service.handlers, describe).serve()
        writer.close()

    async with await asyncio.start_unix_server(serve, tmp_path / "s"):
        yield service
        await cancel(*serving)


@pytest.fixture
async def channel(service: Service, tmp_path: Path) -> AsyncIterator[grpc.aio.Channel]:
    """Lend a channel of grpcio to the service."""
    limits = [(f"grpc.max_{way}_message_length", -1) for way in ("send", "receive")]
    async with grpc.aio.insecure_channel(f"unix:{tmp_path / 's'}", options=limits) as channel:
        yield channel


async def asked(channel: grpc.aio.Channel, method: str, data: bytes = b"") -> bytes:
    """Return what a method answers one message with."""
    request = BytesMessage(data=data).SerializeToString()
    return BytesMessage.FromString(await channel.unary_unary(method)(request)).data


async def test_one_message_is_answered_by_one(channel: grpc.aio.Channel) -> None:
    assert b"abab" == await asked(channel, "/t/Double", b"ab")


async def test_answer_larger_than_all_windows_arrives(channel: grpc.aio.Channel) -> None:
    assert 2 * LARGE == len(await asked(channel, "/t/Double", bytes(LARGE)))


async def test_one_message_is_answered_by_a_stream(channel: grpc.aio.Channel) -> None:
    request = BytesMessage(data=b"500").SerializeToString()

    found = [
        BytesMessage.FromString(each).data
        async for each in channel.unary_stream("/t/Count")(request)
    ]

    assert [b"%d" % number for number in range(500)] == found


async def test_calls_run_side_by_side(channel: grpc.aio.Channel) -> None:
    answers = await asyncio.gather(*(asked(channel, "/t/Double", b"%d" % n) for n in range(100)))

    assert [b"%d" % n * 2 for n in range(100)] == answers


@pytest.mark.parametrize(
    ("method", "code", "words"),
    [
        ("/t/Refuse", grpc.StatusCode.NOT_FOUND, "no such thing: é %"),
        ("/t/Unknown", grpc.StatusCode.UNIMPLEMENTED, "unknown method /t/Unknown"),
        ("/t/Break", grpc.StatusCode.INTERNAL, "internal error: ValueError: a bug"),
    ],
)
async def test_error_arrives_with_its_words(
    channel: grpc.aio.Channel, method: str, code: grpc.StatusCode, words: str
) -> None:
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await asked(channel, method)

    metadata: Any = raised.value.trailing_metadata()
    assert (code, words) == (raised.value.code(), raised.value.details())
    assert b"more" == metadata["grpc-status-details-bin"]


async def test_call_that_its_client_gives_up_is_cancelled(
    channel: grpc.aio.Channel, service: Service
) -> None:
    call = channel.unary_unary("/t/Wait")(b"")
    await service.began.wait()

    call.cancel()

    await service.cancelled.wait()
    assert b"aa" == await asked(channel, "/t/Double", b"a")


async def test_calls_end_with_their_connection(channel: grpc.aio.Channel, service: Service) -> None:
    call = channel.unary_unary("/t/Wait")(b"")
    await service.began.wait()

    await channel.close()

    await service.cancelled.wait()
    assert call.done()


async def test_both_ends_of_ours_fit(service: Service, tmp_path: Path) -> None:
    carrier = SocketCarrier(*await asyncio.open_unix_connection(tmp_path / "s"))
    client = Client(carrier)
    serving = asyncio.create_task(client.serve())

    found = await exchanged(client, "/t/Echo", sent := [b"a", bytes(LARGE), b""])

    assert sent == found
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
async def test_what_is_no_http2_ends_its_connection_alone(
    channel: grpc.aio.Channel, tmp_path: Path, sent: bytes
) -> None:
    reader, writer = await asyncio.open_unix_connection(tmp_path / "s")
    writer.write(sent)

    await reader.read()

    assert b"aa" == await asked(channel, "/t/Double", b"a")
    writer.close()


async def test_calls_after_the_end_are_refused(service: Service, tmp_path: Path) -> None:
    carrier = SocketCarrier(*await asyncio.open_unix_connection(tmp_path / "s"))
    client = Client(carrier)
    carrier.close()
    await client.serve()

    with pytest.raises(Unavailable):
        await exchanged(client, "/t/Echo", [])
