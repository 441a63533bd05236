"""gRPC calls between the managers' server and channel, and between each of them and grpcio."""

from __future__ import annotations

import asyncio
import gc
import weakref
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any

import grpc
import pytest
import pytest_asyncio

from protos.errors import translate_rpc_errors
from skep.api.errors import (
    Expired,
    Forbidden,
    Internal,
    InvalidArgument,
    NotFound,
    Unavailable,
    Unsupported,
)
from skep.pki.channels import open_channel, open_session_channel
from skep.pki.manager_channel import open_manager_channel
from skep.transport.channel import NotConnected
from skep.transport.core import frames
from skep.transport.core.http2 import Http2Connection
from skep.transport.core.messages import MESSAGE_LIMIT_BYTES
from skep.transport.methods import RpcMethod
from skep.transport.server import FeedResponse, RpcServer, ServerCall
from tests.fakes.feeds import ListFeed
from tests.rpc.servers import (
    build_open_server,
    new_manager_credentials,
    serve_grpcio,
    serve_on_loopback,
)
from tests.support.waiting import until

CREDENTIALS = new_manager_credentials()
MEGABYTE = bytes(range(256)) * 4096


class Service:
    """One method of each kind, and methods that fail or wait."""

    def __init__(self) -> None:
        self.is_waiting, self.may_return, self.has_ended = (asyncio.Event() for _ in range(3))
        self.yielded = 0

    async def echo(self, request: bytes, _context: Any) -> bytes:
        return request

    async def count(self, requests: AsyncIterator[bytes], _context: Any) -> bytes:
        return b"%d" % sum([len(request) async for request in requests])

    async def mirror(self, requests: AsyncIterator[bytes], _context: Any) -> AsyncIterator[bytes]:
        async for request in requests:
            yield request

    async def flood(self, _request: bytes, _context: Any) -> AsyncIterator[bytes]:
        while True:
            self.yielded += 1
            yield MEGABYTE

    async def fail(self, request: bytes, context: Any) -> AsyncIterator[bytes]:
        yield b"before"
        if isinstance(context, ServerCall):
            raise NotFound(request.decode())
        await context.abort(grpc.StatusCode.NOT_FOUND, request.decode())

    async def crash(self, _request: bytes, _context: Any) -> bytes:
        raise ValueError("a bug")

    async def wait(self, _request: bytes, _context: Any) -> bytes:
        self.is_waiting.set()
        try:
            await self.may_return.wait()
        finally:
            self.has_ended.set()
        return b"done"


KINDS = {
    "echo": "unary_unary",
    "count": "stream_unary",
    "mirror": "stream_stream",
    "flood": "unary_stream",
    "fail": "unary_stream",
    "crash": "unary_unary",
    "wait": "unary_unary",
}


def build_server(service: Service) -> RpcServer:
    server = build_open_server(CREDENTIALS)
    for name, kind in KINDS.items():
        method = RpcMethod(f"/t/{name}", kind.startswith("stream"), kind.endswith("stream"))
        server.add_method(method, getattr(service, name))
    return server


def add_to_grpcio(service: Service, server: Any) -> None:
    handlers = {
        name: getattr(grpc, f"{kind}_rpc_method_handler")(getattr(service, name))
        for name, kind in KINDS.items()
    }
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("t", handlers)])


def call(channel: Any, name: str, *request: bytes, **options: Any) -> Any:
    return getattr(channel, KINDS.get(name, "unary_unary"))(f"/t/{name}")(*request, **options)


@pytest.fixture
def service() -> Service:
    return Service()


@pytest.fixture
def open_grpcio() -> Any:
    return open_channel


@pytest_asyncio.fixture(params=["own", "grpcio client", "grpcio server"])
async def channel(
    request: pytest.FixtureRequest, service: Service, open_grpcio: Any
) -> AsyncIterator[Any]:
    async with AsyncExitStack() as stack:
        if request.param == "grpcio server":
            server = serve_grpcio(CREDENTIALS, lambda server: add_to_grpcio(service, server))
            address = f"127.0.0.1:{await stack.enter_async_context(server)}"
        else:
            address = await stack.enter_async_context(serve_on_loopback(build_server(service)))
        connect = open_grpcio if request.param == "grpcio client" else open_manager_channel
        yield await stack.enter_async_context(connect(address, CREDENTIALS))


@asynccontextmanager
async def serve_plain_handlers(feed: ListFeed) -> AsyncIterator[tuple[RpcServer, Any]]:
    """Yield a server whose handlers are plain functions, and a channel of grpcio to it."""
    server = build_open_server(CREDENTIALS)
    server.add_method(RpcMethod("/t/echo"), lambda request, _: request)
    server.add_method(RpcMethod("/t/crash"), lambda request, _: request[1])
    server.add_method(
        RpcMethod("/t/flood", has_response_stream=True),
        lambda *_: FeedResponse(feed, lambda value: [value]),
    )
    async with serve_on_loopback(server) as address, open_channel(address, CREDENTIALS) as channel:
        yield server, channel


async def test_plain_handler_answers_requests_of_all_sizes_and_survives_its_bug():
    requests = [b"", MEGABYTE * 4, b"x"]
    async with serve_plain_handlers(ListFeed()) as (_, channel):
        with pytest.raises(Internal), translate_rpc_errors():
            await call(channel, "crash", b"")

        assert await asyncio.gather(*(call(channel, "echo", data) for data in requests)) == requests


async def test_idle_feed_has_no_task_and_ends_its_call_with_its_reason():
    feed = ListFeed(b"first", MEGABYTE)
    async with serve_plain_handlers(feed) as (server, channel):
        responses = aiter(call(channel, "flood", b""))
        assert [await anext(responses), await anext(responses)] == [b"first", MEGABYTE]
        await until(lambda: not server._tasks)
        feed.add(b"later")
        assert await anext(responses) == b"later"

        feed.close(NotFound("gone"))

        with pytest.raises(NotFound, match="gone"), translate_rpc_errors():
            await anext(responses)
        assert feed.released.is_set()


async def test_feed_is_released_when_its_client_leaves():
    feed = ListFeed(b"first")
    async with serve_plain_handlers(feed) as (_, channel):
        await anext(aiter(call(channel, "flood", b"")))

        await channel.close()

        await until(feed.released.is_set)


async def test_concurrent_calls_of_all_sizes_get_their_own_responses(channel):
    requests = [b"", b"x", *[MEGABYTE * 4] * 5, *(b"%d" % number for number in range(50))]

    assert await asyncio.gather(*(call(channel, "echo", data) for data in requests)) == requests


async def test_request_stream_may_exceed_all_windows(channel):
    stream = call(channel, "count")
    for _ in range(20):
        await stream.write(MEGABYTE)
    await stream.done_writing()

    assert await stream == b"%d" % (20 << 20)


async def test_both_sides_stream_in_one_call(channel):
    stream = call(channel, "mirror")
    responses = aiter(stream)
    for request in (b"one", b"", MEGABYTE):
        await stream.write(request)
        assert await anext(responses) == request
    await stream.done_writing()

    assert await anext(responses, None) is None


# Other channels of grpcio enlarge their window by chance, as they measure the link.
@pytest.mark.parametrize("open_grpcio", [open_session_channel])
async def test_unread_stream_holds_back_its_handler_but_no_other_call(channel, service):
    stream = call(channel, "flood", b"")
    await anext(aiter(stream))

    for _ in range(100):
        assert await call(channel, "echo", b"x") == b"x"

    assert service.yielded < 20
    stream.cancel()


async def test_error_follows_the_messages_and_keeps_its_text(channel):
    text = "100% gone:\n„ä“"
    responses = aiter(call(channel, "fail", text.encode()))

    assert await anext(responses) == b"before"
    with pytest.raises(NotFound) as raised, translate_rpc_errors():
        await anext(responses)
    assert raised.value.message == text


@pytest.mark.parametrize(
    ("name", "size_bytes", "error"),
    [
        ("absent", 0, Unsupported),
        ("crash", 0, Internal),
        ("echo", MESSAGE_LIMIT_BYTES + 1, InvalidArgument),
    ],
)
async def test_failed_call_leaves_the_channel_usable(channel, name, size_bytes, error):
    with pytest.raises(error), translate_rpc_errors():
        await call(channel, name, bytes(size_bytes))

    assert await call(channel, "echo", b"x") == b"x"


async def test_cancelled_caller_cancels_the_handler(channel, service):
    pending = asyncio.ensure_future(call(channel, "wait", b""))
    await service.is_waiting.wait()

    pending.cancel()

    await service.has_ended.wait()


async def test_call_expires_at_its_deadline(channel):
    with pytest.raises(Expired), translate_rpc_errors():
        await call(channel, "wait", b"", timeout=0.02)


@pytest.mark.parametrize("connect", [open_channel, open_manager_channel])
async def test_long_error_is_shortened_to_fit_the_trailers(service, connect):
    async with (
        serve_on_loopback(build_server(service)) as address,
        connect(address, CREDENTIALS) as channel,
    ):
        with pytest.raises(NotFound, match=r"^🐝+…$"), translate_rpc_errors():
            _ = [response async for response in call(channel, "fail", "🐝".encode() * 5000)]


@pytest.mark.parametrize("connect", [open_channel, open_manager_channel])
async def test_stopping_server_finishes_the_calls_in_progress(service, connect):
    server = build_server(service)
    async with AsyncExitStack() as stack:
        address = await stack.enter_async_context(serve_on_loopback(server, grace_s=60))
        async with connect(address, CREDENTIALS) as channel:
            pending = asyncio.ensure_future(call(channel, "wait", b""))
            await service.is_waiting.wait()
            stopping = asyncio.create_task(stack.aclose())
            await until(lambda: next(iter(server.connections)).http2.is_going_away)

            service.may_return.set()

            assert await pending == b"done"
            await stopping


async def test_channel_tells_a_lost_call_from_one_that_was_never_sent(service):
    async with serve_on_loopback(build_server(service)) as address:
        channel = open_manager_channel(address, CREDENTIALS)
        pending = asyncio.ensure_future(call(channel, "wait", b""))
        await service.is_waiting.wait()

    assert service.has_ended.is_set()
    with pytest.raises(Unavailable) as raised:
        await pending
    assert not isinstance(raised.value, NotConnected)
    with pytest.raises(NotConnected, match="refused"):
        await call(channel, "echo", b"")


async def test_refused_caller_cannot_make_the_server_buffer_its_message(service):
    buffered = []

    def refuse(server_call: ServerCall) -> None:
        buffered.append(server_call.received)
        raise Forbidden("no")

    server = build_server(service)
    server.authorize = refuse
    async with (
        serve_on_loopback(server) as address,
        open_manager_channel(address, CREDENTIALS) as channel,
    ):
        with pytest.raises(Forbidden):
            await call(channel, "echo", MEGABYTE * 4)

    assert len(buffered[0]) < len(MEGABYTE)


async def test_channel_refuses_a_server_of_another_cluster(service):
    async with serve_on_loopback(build_server(service)) as address:
        with pytest.raises(NotConnected, match="certificate is invalid"):
            await call(open_manager_channel(address, new_manager_credentials()), "echo", b"")


async def test_closed_connection_is_freed_without_the_garbage_collector(service):
    """A manager freezes its live objects, so the collector would never free their cycles."""
    server = build_server(service)
    async with serve_on_loopback(server) as address:
        async with open_manager_channel(address, CREDENTIALS) as channel:
            await call(channel, "echo", b"", timeout=60)
            await call(channel, "count").write(b"")
            await anext(call(channel, "fail", b""))
            (tls_socket,) = (weakref.ref(connection.socket) for connection in server.connections)
            gc.disable()
        try:
            await until(lambda: tls_socket() is None)
        finally:
            gc.enable()


async def test_session_channel_sends_no_pings_and_large_messages_pass_an_unread_stream(
    service, monkeypatch
):
    sent, send_frame = set(), Http2Connection._send_frame

    def record(http2, kind, flags, *rest):
        sent.add((kind, flags))
        send_frame(http2, kind, flags, *rest)

    monkeypatch.setattr(Http2Connection, "_send_frame", record)
    async with (
        serve_on_loopback(build_server(service)) as address,
        open_session_channel(address, CREDENTIALS) as channel,
    ):
        flood = call(channel, "flood", b"")
        await flood.read()
        for data in (b"x", MEGABYTE * 3, b"y"):
            assert await call(channel, "echo", data, timeout=30) == data
        flood.cancel()

    assert (frames.PING, frames.ACK) not in sent
