"""Connection rules of RFC 9113, against a peer that writes frames by hand."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import hpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from api.errors import SkepError, Unavailable
from bench.fuzz.targets.builds import FRAME_WORDS, serve_frames
from engine.builder.buildkit.http2.call import Call
from engine.builder.buildkit.http2.client import Client
from engine.builder.buildkit.http2.connection import MAX_CALLS, Link
from engine.builder.buildkit.http2.frames import (
    END_HEADERS,
    PREFACE,
    ErrorCode,
    Frame,
    FrameReader,
    Kind,
    Setting,
    pack,
    pack_settings,
)
from engine.builder.buildkit.http2.server import Server
from process.tasks import cancel
from tests.fakes.carrier import SocketCarrier

PING = pack(Kind.PING, 0, 0, bytes(8))


def opening(stream: int) -> bytes:
    return pack(Kind.HEADERS, END_HEADERS, stream, b"\x04\x02/a")


class Peer:
    """The other end of a link."""

    def __init__(self, carrier: SocketCarrier, preface: bytes) -> None:
        self.write = carrier.write
        self._carrier = carrier
        self._reader = FrameReader(1 << 20, preface)
        self._frames: list[Frame] = []

    async def until(self, kind: Kind) -> list[Frame]:
        """Return the frames up to the next one of a type."""
        frames: list[Frame] = []
        while not frames or frames[-1][0] != kind:
            while not self._frames:
                self._frames += self._reader.feed(await self._carrier.read())
            frames.append(self._frames.pop(0))
        return frames


@asynccontextmanager
async def linked(make: Callable[[SocketCarrier], Link]) -> AsyncIterator[tuple[Link, Peer]]:
    ours, theirs = [
        SocketCarrier(*await asyncio.open_connection(sock=end)) for end in socket.socketpair()
    ]
    link = make(ours)
    serving = asyncio.create_task(link.serve())
    try:
        yield link, Peer(theirs, PREFACE if make is Client else b"")
    finally:
        await cancel(serving)
        ours.close()
        theirs.close()


def server(carrier: SocketCarrier) -> Server:
    async def receive(call: Call) -> None:
        await call.receive_one()

    def describe(error: SkepError) -> tuple[int, str, bytes]:
        return 2, error.message, b""

    return Server(carrier, {"/a": receive}, describe)


@pytest.mark.parametrize(
    ("frame", "code"),
    [
        (pack_settings({Setting.MAX_FRAME_SIZE: 0}), ErrorCode.PROTOCOL_ERROR),
        (pack_settings({Setting.INITIAL_WINDOW_SIZE: 1 << 31}), ErrorCode.FLOW_CONTROL_ERROR),
        (pack(Kind.PING, 0, 0, b"short"), ErrorCode.FRAME_SIZE_ERROR),
        (pack(Kind.DATA, 0, 0), ErrorCode.PROTOCOL_ERROR),
        (opening(4), ErrorCode.PROTOCOL_ERROR),
        (pack(Kind.HEADERS, END_HEADERS, 3, b"\xff"), ErrorCode.COMPRESSION_ERROR),
        (pack(Kind.HEADERS, END_HEADERS, 3, b"\x20" * 3), ErrorCode.COMPRESSION_ERROR),
    ],
)
async def test_protocol_error_is_answered_with_goaway(frame: bytes, code: ErrorCode) -> None:
    async with linked(server) as (_, peer):
        await peer.write(PREFACE + opening(1) + frame)

        *_, (_, _, _, payload) = await peer.until(Kind.GOAWAY)

    assert payload[:8] == (1).to_bytes(4, "big") + code.to_bytes(4, "big")


async def test_stream_past_the_limit_is_refused() -> None:
    last = 2 * MAX_CALLS + 1
    async with linked(server) as (_, peer):
        await peer.write(PREFACE + b"".join(map(opening, range(1, last + 1, 2))))

        *_, reset = await peer.until(Kind.RST_STREAM)

    assert reset[2:] == (last, ErrorCode.REFUSED_STREAM.to_bytes(4, "big"))


async def test_incomplete_messages_of_all_streams_share_a_limit() -> None:
    async with linked(server) as (_, peer):
        await peer.write(PREFACE)
        for stream, pieces in ((1, 60), (3, 60), (5, 9)):
            await peer.write(opening(stream) + pack(Kind.DATA, 0, stream, b"\0\0\xff\xff\xff"))
            await peer.write(pack(Kind.DATA, 0, stream, bytes(256 << 10)) * pieces)

        *_, goaway = await peer.until(Kind.GOAWAY)

    assert goaway[3][8:] == b"more than 32 MiB of incomplete messages"


async def test_headers_need_no_dynamic_table() -> None:
    decoder = hpack.Decoder()
    decoder.max_allowed_table_size = 0
    async with linked(server) as (_, peer):
        await peer.write(PREFACE + opening(1) + opening(3))

        blocks = [(await peer.until(Kind.HEADERS))[-1][3] for _ in range(2)]

    assert decoder.decode(blocks[0]) == decoder.decode(blocks[1])


async def test_client_waits_for_the_peers_stream_limit() -> None:
    async def call_once(client: Client) -> None:
        async with client.call("/second"):
            pass

    async with linked(Client) as (client, peer):
        await peer.write(pack_settings({Setting.MAX_CONCURRENT_STREAMS: 1}) + PING)
        await peer.until(Kind.PING)
        async with client.call("/first"):
            second = asyncio.create_task(call_once(client))
            await peer.write(PING)
            frames = await peer.until(Kind.PING)
        await second

    assert [stream for kind, _, stream, _ in frames if kind == Kind.HEADERS] == [1]


async def test_goaway_ends_unprocessed_calls_and_refuses_new_ones() -> None:
    async with (
        linked(Client) as (client, peer),
        client.call("/a") as kept,
        client.call("/b") as lost,
    ):
        await peer.write(pack(Kind.GOAWAY, 0, 0, (1).to_bytes(4, "big") + bytes(4)))

        with pytest.raises(Unavailable):
            await lost.receive()
        with pytest.raises(Unavailable):
            async with client.call("/c"):
                pass
        assert not kept.is_over


ANY_FRAME = st.builds(
    pack,
    st.integers(0, 10),
    st.sampled_from([0, 1, 4, 5, 8, 0x2D]),
    st.sampled_from([0, 1, 2, 3]),
    st.binary(max_size=12),
)


@given(st.lists(ANY_FRAME | st.sampled_from(FRAME_WORDS)))
def test_no_sequence_of_frames_crashes_the_server(frames: list[bytes]) -> None:
    serve_frames(opening(1) + b"".join(frames))
