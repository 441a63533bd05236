"""The bounds on connections that have not authenticated, and on peers that misbehave."""

from __future__ import annotations

import asyncio
import resource
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import ExitStack, suppress
from functools import partial

import pytest
import pytest_asyncio
from structlog.testing import capture_logs

from bench.fuzz.http2_frames import END_HEADERS, PREFACE, FrameType, pack, pack_settings
from skep.pki.certificates import MANAGER_NAME
from skep.pki.manager_channel import open_manager_channel
from skep.pki.ssl_context import build_client_context
from skep.process.time_slice import TimeSlice
from skep.transport import listener
from skep.transport.core.metadata import encode_request_headers
from skep.transport.methods import RpcMethod
from skep.transport.server import RpcServer
from tests.rpc.servers import build_open_server, new_manager_credentials
from tests.support.waiting import until

CREDENTIALS = new_manager_credentials()
HOST = "127.0.0.1"


@pytest.fixture
def server() -> RpcServer:
    return build_open_server(CREDENTIALS)


@pytest_asyncio.fixture
async def port(server: RpcServer) -> AsyncIterator[int]:
    async with server.serve(f"{HOST}:0") as bound_port:
        yield bound_port


def send_client_hello(port: int, name: str, *protocols: str) -> ssl.SSLSocket:
    tcp_socket = socket.create_connection((HOST, port))
    tcp_socket.settimeout(0)
    tls_socket = build_client_context(CREDENTIALS, protocols).wrap_socket(
        tcp_socket, server_hostname=name, do_handshake_on_connect=False
    )
    with suppress(ssl.SSLWantReadError):
        tls_socket.do_handshake()
    return tls_socket


async def test_storm_gets_a_slice_of_each_turn_with_managers_and_new_clients_first(
    server, port, monkeypatch
):
    monkeypatch.setattr(listener, "TimeSlice", partial(TimeSlice, 0))
    served, counts = [], [0]
    server._get_context().sni_callback = lambda _socket, name, _context: served.append(name)
    with ExitStack() as stack:
        stack.enter_context(send_client_hello(port, "manager", listener.URGENT_PROTOCOL))
        for name in ("old", "new"):
            stack.enter_context(send_client_hello(port, name))
        send_client_hello(port, "gone").close()

        while len(served) < 3:
            await asyncio.sleep(0)
            counts.append(len(served))

    assert served == ["manager", "new", "old"]
    assert set(counts) == {0, 1, 2, 3}


async def test_silent_connection_is_closed_after_the_timeout(port, monkeypatch):
    monkeypatch.setattr(listener, "HANDSHAKE_TIMEOUT_S", 0.01)
    reader, writer = await asyncio.open_connection(HOST, port)

    assert await reader.read() == b""
    writer.close()


async def test_handshake_that_waits_for_the_server_is_reported_and_outlasts_the_timeout(
    monkeypatch,
):
    monkeypatch.setattr(listener, "HANDSHAKE_TIMEOUT_S", 0.001)
    monkeypatch.setattr(listener, "TimeSlice", partial(TimeSlice, 0))
    context, waits_s, served = build_open_server(CREDENTIALS)._get_context(), [], []
    context.sni_callback = lambda _socket, name, _context: served.append(name)
    server = RpcServer(lambda: context, lambda _: None, waits_s.append)
    async with server.serve(f"{HOST}:0") as port:
        with ExitStack() as stack:
            for _ in range(30):
                stack.enter_context(send_client_hello(port, "node"))

            await until(lambda: len(served) == 30)

    assert max(waits_s) > 0


async def test_at_the_limit_of_files_a_node_displaces_a_silent_connection(port, monkeypatch):
    monkeypatch.setattr(resource, "getrlimit", lambda _: (4, 4))
    silent = [await asyncio.open_connection(HOST, port) for _ in range(2)]

    with capture_logs() as logs:
        async with open_manager_channel(f"{HOST}:{port}", CREDENTIALS) as channel:
            await channel.connect()

    assert await silent[0][0].read() == b""
    (refusal,) = (entry for entry in logs if entry["event"] == "rpc.connections_refused")
    assert refusal["open_files_limit"] == 4
    for _, writer in silent:
        writer.close()


async def test_server_accepts_again_after_the_process_ran_out_of_files(server, port):
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    with socket.create_connection((HOST, port)), capture_logs() as logs:
        resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
        try:
            await until(lambda: bool(logs))
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)

    async with open_manager_channel(f"{HOST}:{port}", CREDENTIALS) as channel:
        await channel.connect()

    assert logs[0]["reason"] == "Too many open files"


async def open_raw_connection(port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    context = build_client_context(CREDENTIALS)
    return await asyncio.open_connection(HOST, port, ssl=context, server_hostname=MANAGER_NAME)


async def test_violation_of_http2_is_named_to_the_peer(server, port):
    reader, writer = await open_raw_connection(port)

    writer.write(b"GET / HTTP/1.1\r\n\r\n")

    await reader.readuntil(b"the client does not speak HTTP/2")
    assert not server.connections
    writer.transport.abort()


async def test_server_enforces_the_deadline_of_a_client_that_does_not(server, port):
    server.add_method(RpcMethod("/t/Wait", has_request_stream=True), lambda *_: asyncio.Future())
    reader, writer = await open_raw_connection(port)
    block = encode_request_headers(MANAGER_NAME, "/t/Wait", 0.01)

    writer.write(PREFACE + pack_settings({}) + pack(FrameType.HEADERS, END_HEADERS, 1, block))

    await reader.readuntil(b"Deadline Exceeded")
    await until(lambda: not server._tasks)
    writer.transport.abort()


async def test_call_that_is_reset_just_before_a_violation_is_cancelled(server, port):
    server.add_method(RpcMethod("/t/Wait", has_request_stream=True), lambda *_: asyncio.Future())
    _, writer = await open_raw_connection(port)
    block = encode_request_headers(MANAGER_NAME, "/t/Wait", None)
    writer.write(PREFACE + pack_settings({}) + pack(FrameType.HEADERS, END_HEADERS, 1, block))
    await until(lambda: bool(server._tasks))

    writer.write(pack(FrameType.RST_STREAM, 0, 1, bytes(4)) + pack(FrameType.PUSH_PROMISE, 0, 1))

    await until(lambda: not server._tasks)
    writer.transport.abort()


@pytest.mark.skipif(not socket.has_dualstack_ipv6(), reason="needs IPv6")
async def test_ipv4_client_of_a_dual_stack_socket_has_its_plain_address(server, monkeypatch):
    address = (f"::ffff:{HOST}", 0)
    dual_stack = socket.create_server(address, family=socket.AF_INET6, dualstack_ipv6=True)
    monkeypatch.setattr("skep.transport.server.bind", lambda _: asyncio.sleep(0, [dual_stack]))
    async with (
        server.serve("") as port,
        open_manager_channel(f"{HOST}:{port}", CREDENTIALS) as channel,
    ):
        await channel.connect()

        assert [connection.peer_host for connection in server.connections] == [HOST]
