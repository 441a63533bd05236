"""The Relay gRPC service: a follower copies bytes between a node and the leader."""

from __future__ import annotations

import asyncio
import socket
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

import structlog
from google.protobuf.message import DecodeError

from manager.caller import caller
from manager.dispatcher.core.session_info import WeightedPeer
from manager.raft.leadership import Leadership
from protos.skep.v1.relay_pb2 import RelayRequest, RelayResponse
from skep.api.errors import SkepError, Unavailable
from skep.process.tasks import cancel, wait_first
from skep.transport.connection import describe_os_error
from skep.transport.dial import open_tcp_socket
from skep.transport.server import ServerCall

log = structlog.get_logger(__name__)

# A node needs one stream for its session, one for its tunnel, and one for each followed log.
MAX_STREAMS_PER_NODE: Final = 32
MAX_STREAMS: Final = 1024
_CONNECT_TIMEOUT_S: Final = 2.0
_KEEPALIVE_S: Final = 1.0
# Small, so that messages arrive steadily on a slow link: the node treats them as keepalives.
_CHUNK_BYTES: Final = 16 << 10


class NotRelayed(Unavailable):
    """A manager cannot relay a connection to the leader."""


class RelayService:
    """Runs on every manager; only a follower relays.

    get_node_name:  maps a node id to the node's name.
    """

    def __init__(
        self,
        node_id: str,
        leadership: Leadership,
        get_leader: Callable[[], WeightedPeer | None],
        get_node_name: Callable[[str], str],
    ) -> None:
        self._node_id = node_id
        self._leadership = leadership
        self._get_leader = get_leader
        self._get_node_name = get_node_name
        self._stream_counts: Counter[str] = Counter()

    async def Connect(
        self, requests: AsyncIterator[RelayRequest], context: ServerCall
    ) -> AsyncIterator[RelayResponse]:
        """Relay one connection from the calling node to the leader. Errors: NotRelayed."""
        node_id = caller().node_id
        with self._count_stream(node_id):
            leader, leader_socket = await self._connect_to_leader()
            upload = asyncio.create_task(self._upload(requests, leader.address, leader_socket))
            try:
                log.info("relay.opened", node_id=node_id, leader=leader.address)
                yield RelayResponse(
                    node_name=self._get_node_name(node_id),
                    relay_name=self._get_node_name(self._node_id),
                    leader_name=self._get_node_name(leader.node_id),
                    leader_address=leader.address,
                )
                while (data := await _receive(leader_socket)) is not None:
                    yield RelayResponse(data=data)
            finally:
                try:
                    await cancel(upload)
                finally:
                    leader_socket.close()

    @contextmanager
    def _count_stream(self, node_id: str) -> Iterator[None]:
        if self._stream_counts[node_id] >= MAX_STREAMS_PER_NODE:
            raise NotRelayed(f"it relays {MAX_STREAMS_PER_NODE} connections of this node already")
        if self._stream_counts.total() >= MAX_STREAMS:
            raise NotRelayed(f"it relays {MAX_STREAMS} connections already")
        self._stream_counts[node_id] += 1
        try:
            yield
        finally:
            self._stream_counts -= Counter([node_id])

    async def _connect_to_leader(self) -> tuple[WeightedPeer, socket.socket]:
        leader = self._get_leader()
        if leader is None or leader.node_id == self._node_id:
            raise NotRelayed("it follows no leader")
        try:
            async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                return leader, await open_tcp_socket(leader.address)
        except TimeoutError as error:
            raise NotRelayed("it gets no answer from the leader") from error
        except OSError as error:
            raise NotRelayed(f"it cannot reach the leader: {describe_os_error(error)}") from error

    async def _upload(
        self, requests: AsyncIterator[RelayRequest], address: str, leader_socket: socket.socket
    ) -> None:
        """Forward the node's data until EOF or a leader change; then shut down both directions."""
        with suppress(OSError, DecodeError, SkepError):
            try:
                await wait_first(
                    _send(requests, leader_socket), self._leadership.wait_leader_lost(address)
                )
            finally:
                leader_socket.shutdown(socket.SHUT_RDWR)


async def _send(requests: AsyncIterator[RelayRequest], leader_socket: socket.socket) -> None:
    async for request in requests:
        await asyncio.get_running_loop().sock_sendall(leader_socket, request.data)


async def _receive(leader_socket: socket.socket) -> bytes | None:
    """Return the next data from the leader; b"" if idle for `_KEEPALIVE_S`, and None at EOF."""
    loop = asyncio.get_running_loop()
    readable = asyncio.Event()
    # Wait for readability instead of using `sock_recv`, which could lose data on a timeout.
    loop.add_reader(leader_socket.fileno(), readable.set)
    try:
        async with asyncio.timeout(_KEEPALIVE_S):
            await readable.wait()
        return leader_socket.recv(_CHUNK_BYTES) or None
    except BlockingIOError:
        return b""
    except OSError as error:
        # Only asyncio's TimeoutError has no errno. Any other error ends the stream.
        return b"" if error.errno is None else None
    finally:
        loop.remove_reader(leader_socket.fileno())
