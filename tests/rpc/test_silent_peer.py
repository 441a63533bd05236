"""Keepalive pings detect a dead peer whose connection stays open but silent."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, suppress
from typing import Any

import grpc
import grpc.aio
import pytest
import pytest_asyncio

from manager.adapters.tls import ServerTLS
from pki.certificates import CertificateRole, Identity
from pki.channels import SERVER_OPTIONS, open_channel
from pki.trust import TrustStore
from tests.authority import Authority

# The ping interval (1 or 2 s), the ping timeout (2 s), and a margin for a busy machine.
_LIMIT_S = 6.5


class Relay:
    """A TCP proxy that can stop forwarding without closing its connections."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._is_open = asyncio.Event()
        self._is_open.set()
        self._tasks: set[asyncio.Task[None]] = set()

    def freeze(self) -> None:
        """Stop forwarding."""
        self._is_open.clear()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Proxy one connection to the port."""
        upstream = await asyncio.open_connection("127.0.0.1", self._port)
        for source, target in ((reader, upstream[1]), (upstream[0], writer)):
            self._tasks.add(asyncio.create_task(self._forward(source, target)))

    def close(self) -> None:
        """Stop all forwarding tasks."""
        for task in self._tasks:
            task.cancel()

    async def _forward(self, source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            while data := await source.read(65536):
                await self._is_open.wait()
                target.write(data)


class EndlessStream(grpc.GenericRpcHandler):  # type: ignore[type-arg]  # generic for mypy alone
    """Sends one message and stays open; `ended` is set when the server cancels it."""

    def __init__(self) -> None:
        self.ended = asyncio.Event()

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> Any:
        """Return the one method."""

        async def stream(request: bytes, context: Any) -> AsyncIterator[bytes]:
            try:
                yield b"hello"
                await asyncio.Event().wait()
            finally:
                self.ended.set()

        return grpc.unary_stream_rpc_method_handler(stream)


class Harness:
    """A client's stream from a server, through a relay."""

    def __init__(self, call: Any, relay: Relay, server: EndlessStream) -> None:
        self.call = call
        self.relay = relay
        self.server = server


@pytest_asyncio.fixture
async def harness() -> AsyncIterator[Harness]:
    """Yield a stream that has delivered its first message."""
    authority, endless = Authority(), EndlessStream()
    root = authority.certificate
    node_credentials = authority.issue(Identity("m", CertificateRole.MANAGER, "c")).credentials(
        root
    )
    async with AsyncExitStack() as stack:
        server = grpc.aio.server(options=SERVER_OPTIONS)
        server.add_generic_rpc_handlers((endless,))
        credentials = ServerTLS(node_credentials, TrustStore((root,))).credentials()
        relay = Relay(server.add_secure_port("127.0.0.1:0", credentials))
        await server.start()
        stack.push_async_callback(server.stop, None)
        listener = await asyncio.start_server(relay.serve, "127.0.0.1", 0)
        stack.callback(relay.close)
        stack.callback(listener.close)
        port = listener.sockets[0].getsockname()[1]
        channel = await stack.enter_async_context(
            open_channel(f"127.0.0.1:{port}", node_credentials)
        )
        call = channel.unary_stream("/skep.v1.Test/Stream", None, None)(b"", wait_for_ready=True)
        assert b"hello" == await call.read()
        yield Harness(call, relay, endless)


async def test_manager_detects_a_dead_node(harness: Harness) -> None:
    """The node's tasks can then be rescheduled long before its heartbeat times out."""
    harness.relay.freeze()

    async with asyncio.timeout(_LIMIT_S):
        await harness.server.ended.wait()


async def test_node_detects_a_dead_manager(harness: Harness) -> None:
    harness.relay.freeze()

    async with asyncio.timeout(_LIMIT_S):
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await harness.call.read()

    assert grpc.StatusCode.UNAVAILABLE is caught.value.code()


async def test_idle_stream_stays_open_while_pings_succeed(harness: Harness) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(_LIMIT_S):
            await harness.server.ended.wait()

    assert not harness.server.ended.is_set()
