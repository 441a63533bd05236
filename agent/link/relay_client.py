"""gRPC client of the relay through which a node reaches the leader via a follower.

grpcio can only dial sockets, so the relay is exposed on an abstract unix socket, which leaves no
file behind. Each connection to that socket gets its own channel to the follower, so that a large
log upload does not delay heartbeats.
"""

from __future__ import annotations

import asyncio
import os
import secrets
import socket
import struct
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing, suppress
from functools import partial
from typing import Any, Final, Self

import structlog

from agent.link.connection import RelayRoute
from protos.errors import translate_rpc_errors
from protos.skep.v1.relay_pb2 import RelayRequest, RelayResponse
from skep.api.errors import SkepError, Unavailable
from skep.pki.channels import CONNECT_TIMEOUT_S, RELAYED_SCHEME, Credentials, open_channel
from skep.process.libraries import import_library
from skep.process.tasks import cancel, wait_first
from skep.transport.any_stub import AnyStub

log = structlog.get_logger(__name__)

_CHUNK_BYTES: Final = 16 << 10
# The relay sends a keepalive every second. The timeout is measured in checks rather than elapsed
# time, so a stall of this process counts as at most one missed keepalive.
_CHECK_INTERVAL_S: Final = 1.0
_MAX_MISSED_KEEPALIVES: Final = 5
_PEER_CREDENTIALS: Final = struct.Struct("i8x")  # the pid of `struct ucred`


class GrpcRelays:
    """Implements `Relays`."""

    def __init__(self) -> None:
        self._connections: set[asyncio.Task[None]] = set()

    @asynccontextmanager
    async def open(
        self, relay_address: str, leader_address: str, credentials: Credentials
    ) -> AsyncIterator[RelayRoute]:
        """Listen on a local socket that is relayed to the leader, and yield the route to it.

        The first stream is opened eagerly, so that the caller sees any rejection.
        """
        open_stream = partial(_RelayStream.open, relay_address, leader_address, credentials)
        unused_streams = [await open_stream()]
        handshake = unused_streams[0].first_response

        async def take_stream() -> _RelayStream:
            return unused_streams.pop() if unused_streams else await open_stream()

        name = f"skep-relay-{secrets.token_hex(8)}"
        try:
            on_connection = partial(self._on_connection, take_stream)
            with closing(await asyncio.start_unix_server(on_connection, f"\0{name}")):
                yield RelayRoute(
                    dial_address=RELAYED_SCHEME + name,
                    leader_address=leader_address,
                    node_name=handshake.node_name,
                    relay_name=handshake.relay_name,
                    leader_name=handshake.leader_name,
                )
        finally:
            if unused_streams:
                await unused_streams.pop().close()

    async def close(self) -> None:
        """Close all relayed connections."""
        await cancel(*self._connections)

    def _on_connection(
        self,
        take_stream: Callable[[], Awaitable[_RelayStream]],
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
    ) -> None:
        # Accept connections only from this process: abstract sockets have no permissions, and
        # containers may share the host's network namespace.
        if _get_peer_pid(writer.get_extra_info("socket")) != os.getpid():
            writer.transport.abort()
            return
        task = asyncio.create_task(_serve(take_stream, reader, writer), name="swarm.relay")
        self._connections.add(task)
        task.add_done_callback(self._connections.discard)


async def _serve(
    take_stream: Callable[[], Awaitable[_RelayStream]],
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
) -> None:
    try:
        stream = await take_stream()
        try:
            await stream.copy(reader, writer)
        finally:
            await stream.close()
    except SkepError as error:
        log.info("relay.ended", error=error.message)
    finally:
        writer.close()


def _get_peer_pid(unix_socket: socket.socket) -> int:
    option = unix_socket.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _PEER_CREDENTIALS.size)
    return int(_PEER_CREDENTIALS.unpack(option)[0])


class _RelayStream:
    """One call of `Relay.Connect`, on a channel of its own."""

    def __init__(self, relay_address: str, credentials: Credentials) -> None:
        self._channel = open_channel(relay_address, credentials)
        self._call: Any = AnyStub(self._channel, "skep.v1.Relay").Connect()
        self._missed_keepalives = 0
        self.first_response = RelayResponse()

    @classmethod
    async def open(cls, relay_address: str, leader_address: str, credentials: Credentials) -> Self:
        """Return a stream whose relay has connected to the leader. Errors: SkepError."""
        await import_library("grpc.aio")
        stream = cls(relay_address, credentials)
        try:
            await stream._start(leader_address)
        except BaseException:
            await stream.close()
            raise
        return stream

    async def copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Copy data in both directions until either side closes. Errors: SkepError."""
        with suppress(OSError), translate_rpc_errors():
            await wait_first(self._download(writer), self._upload(reader), self._watch_keepalives())

    async def close(self) -> None:
        """Close the channel."""
        await self._channel.close(None)

    async def _start(self, leader_address: str) -> None:
        response = None
        with suppress(TimeoutError), translate_rpc_errors():
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                response = await self._call.read()
        if not isinstance(response, RelayResponse):
            raise Unavailable("no answer")
        if response.leader_address != leader_address:
            raise Unavailable(f"it follows the leader at {response.leader_address}")
        self.first_response = response

    async def _download(self, writer: asyncio.StreamWriter) -> None:
        while isinstance(response := await self._call.read(), RelayResponse):
            self._missed_keepalives = 0
            writer.write(response.data)
            await writer.drain()

    async def _upload(self, reader: asyncio.StreamReader) -> None:
        with suppress(asyncio.InvalidStateError):  # the call has ended
            while data := await reader.read(_CHUNK_BYTES):
                await self._call.write(RelayRequest(data=data))

    async def _watch_keepalives(self) -> None:
        """Fail if the follower hangs, even if its kernel still acknowledges packets."""
        while self._missed_keepalives < _MAX_MISSED_KEEPALIVES:
            await asyncio.sleep(_CHECK_INTERVAL_S)
            self._missed_keepalives += 1
        raise Unavailable("the manager that relays to the leader has fallen silent")
