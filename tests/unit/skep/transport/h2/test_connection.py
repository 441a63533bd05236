"""Connection rules of RFC 9113, against a peer that writes frames by hand."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import hpack
import pytest
from h2.errors import ErrorCodes
from h2.settings import SettingCodes
from hypothesis import given
from hypothesis import strategies as st

from bench.fuzz.http2_frames import (
    END_HEADERS,
    PADDED,
    PREFACE,
    PRIORITY,
    FrameType,
    pack,
    pack_settings,
)
from bench.fuzz.targets.builds import FRAME_WORDS, serve_frames
from skep.api.errors import SkepError, Unavailable
from skep.process.tasks import cancel
from skep.transport.core.messages import pack_message
from skep.transport.h2.call import Call
from skep.transport.h2.client import GrpcClient
from skep.transport.h2.connection import MAX_CALLS, Http2Connection
from skep.transport.h2.server import GrpcServer
from tests.fakes.carrier import SocketTransport

Frame = tuple[int, int, int, bytes]  # type, flags, stream ID, payload
PING = pack(FrameType.PING, 0, 0, bytes(8))


def request_headers(stream: int) -> bytes:
    return pack(FrameType.HEADERS, END_HEADERS, stream, b"\x04\x02/a")


class Peer:
    """The other end of a connection, which reads and writes raw frames."""

    def __init__(self, carrier: SocketTransport, preface: bytes) -> None:
        self.write = carrier.write
        self._carrier = carrier
        self._preface = preface

    async def until(self, kind: FrameType) -> list[Frame]:
        """Return the frames up to the next one of a type."""
        preface, self._preface = self._preface, b""
        assert await self._read_exactly(len(preface)) == preface
        frames: list[Frame] = []
        while not frames or frames[-1][0] != kind:
            header = await self._read_exactly(9)
            payload = await self._read_exactly(int.from_bytes(header[:3]))
            frames.append((header[3], header[4], int.from_bytes(header[5:]), payload))
        return frames

    async def _read_exactly(self, size: int) -> bytes:
        data = b""
        while len(data) < size:
            chunk = await self._carrier.read(size - len(data))
            assert chunk, "unexpected EOF"
            data += chunk
        return data


@asynccontextmanager
async def connect(
    create: Callable[[SocketTransport], Http2Connection],
) -> AsyncIterator[tuple[Http2Connection, Peer]]:
    ours, theirs = [
        SocketTransport(*await asyncio.open_connection(sock=end)) for end in socket.socketpair()
    ]
    connection = create(ours)
    serving = asyncio.create_task(connection.serve())
    try:
        yield connection, Peer(theirs, PREFACE if create is GrpcClient else b"")
    finally:
        await cancel(serving)
        ours.close()
        theirs.close()


def server(carrier: SocketTransport) -> GrpcServer:
    async def receive(call: Call) -> None:
        await call.receive_one()

    def to_status(error: SkepError) -> tuple[int, str, bytes]:
        return 2, error.message, b""

    return GrpcServer(carrier, {"/a": receive}, to_status)


@pytest.mark.parametrize(
    ("frame", "code"),
    [
        (pack_settings({SettingCodes.MAX_FRAME_SIZE: 0}), ErrorCodes.PROTOCOL_ERROR),
        (pack_settings({SettingCodes.INITIAL_WINDOW_SIZE: 1 << 31}), ErrorCodes.FLOW_CONTROL_ERROR),
        (pack(FrameType.PING, 0, 0, b"short"), ErrorCodes.FRAME_SIZE_ERROR),
        (pack(FrameType.DATA, 0, 0), ErrorCodes.PROTOCOL_ERROR),
        (pack(FrameType.DATA, PADDED, 1), ErrorCodes.FRAME_SIZE_ERROR),
        (pack(FrameType.DATA, PADDED, 1, b"\x02a"), ErrorCodes.PROTOCOL_ERROR),
        (b"\x04\x00\x01" + bytes(6), ErrorCodes.FRAME_SIZE_ERROR),
        (request_headers(4), ErrorCodes.PROTOCOL_ERROR),
        (pack(FrameType.HEADERS, END_HEADERS, 3, b"\xff"), ErrorCodes.COMPRESSION_ERROR),
        (pack(FrameType.HEADERS, END_HEADERS, 3, b"\x20" * 3), ErrorCodes.COMPRESSION_ERROR),
    ],
)
async def test_protocol_error_is_answered_with_goaway(frame: bytes, code: ErrorCodes) -> None:
    async with connect(server) as (_, peer):
        await peer.write(PREFACE + request_headers(1) + frame)

        *_, (_, _, _, payload) = await peer.until(FrameType.GOAWAY)

    assert payload[:8] == (1).to_bytes(4, "big") + code.to_bytes(4, "big")


async def test_padding_and_priority_are_stripped() -> None:
    headers = b"\x03" + bytes(5) + b"\x04\x02/a" + bytes(3)
    data = b"\x02" + pack_message(b"ab") + bytes(2)
    decoder = hpack.Decoder()
    async with connect(server) as (_, peer):
        await peer.write(
            PREFACE + pack(FrameType.HEADERS, END_HEADERS | PADDED | PRIORITY, 1, headers)
        )
        await peer.write(pack(FrameType.DATA, PADDED | 1, 1, data))

        blocks = [decoder.decode((await peer.until(FrameType.HEADERS))[-1][3]) for _ in range(2)]

    assert blocks[1] == [("grpc-status", "0")]


async def test_stream_past_the_limit_is_refused() -> None:
    last = 2 * MAX_CALLS + 1
    async with connect(server) as (_, peer):
        await peer.write(PREFACE + b"".join(map(request_headers, range(1, last + 1, 2))))

        *_, reset = await peer.until(FrameType.RST_STREAM)

    assert reset[2:] == (last, ErrorCodes.REFUSED_STREAM.to_bytes(4, "big"))


async def test_incomplete_messages_of_all_streams_share_a_limit() -> None:
    async with connect(server) as (_, peer):
        await peer.write(PREFACE)
        for stream, pieces in ((1, 60), (3, 60), (5, 9)):
            await peer.write(
                request_headers(stream) + pack(FrameType.DATA, 0, stream, b"\0\0\xff\xff\xff")
            )
            await peer.write(pack(FrameType.DATA, 0, stream, bytes(256 << 10)) * pieces)

        *_, goaway = await peer.until(FrameType.GOAWAY)

    assert goaway[3][8:] == b"more than 32 MiB of incomplete messages"


async def test_headers_need_no_dynamic_table() -> None:
    decoder = hpack.Decoder()
    decoder.max_allowed_table_size = 0
    async with connect(server) as (_, peer):
        await peer.write(PREFACE + request_headers(1) + request_headers(3))

        blocks = [(await peer.until(FrameType.HEADERS))[-1][3] for _ in range(2)]

    assert decoder.decode(blocks[0]) == decoder.decode(blocks[1])


async def test_client_waits_for_the_peers_stream_limit() -> None:
    async def call_once(client: GrpcClient) -> None:
        async with client.call("/second"):
            pass

    async with connect(GrpcClient) as (client, peer):
        await peer.write(pack_settings({SettingCodes.MAX_CONCURRENT_STREAMS: 1}) + PING)
        await peer.until(FrameType.PING)
        async with client.call("/first"):
            second = asyncio.create_task(call_once(client))
            await peer.write(PING)
            frames = await peer.until(FrameType.PING)
        await second

    assert [stream for kind, _, stream, _ in frames if kind == FrameType.HEADERS] == [1]


async def test_goaway_ends_unprocessed_calls_and_refuses_new_ones() -> None:
    async with (
        connect(GrpcClient) as (client, peer),
        client.call("/a") as processed,
        client.call("/b") as unprocessed,
    ):
        await peer.write(pack(FrameType.GOAWAY, 0, 0, (1).to_bytes(4, "big") + bytes(4)))

        with pytest.raises(Unavailable):
            await unprocessed.receive()
        with pytest.raises(Unavailable):
            async with client.call("/c"):
                pass
        assert not processed.is_ended


ANY_FRAME = st.builds(
    pack,
    st.integers(0, 10),
    st.sampled_from([0, 1, 4, 5, 8, 0x2D]),
    st.sampled_from([0, 1, 2, 3]),
    st.binary(max_size=12),
)


@given(st.lists(ANY_FRAME | st.sampled_from(FRAME_WORDS)))
def test_no_sequence_of_frames_crashes_the_server(frames: list[bytes]) -> None:
    serve_frames(request_headers(1) + b"".join(frames))
