"""Streams between two multiplexers: half-close, backpressure, and the ways to end."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from protos.skep.v1.tunnel_pb2 import Frame, Packet, RequestHead, ResponseHead
from protos.tunnel import WINDOW_BYTES, Multiplexer, StreamBroken, TunnelProtocolError, TunnelStream
from skep.process.tasks import cancel
from skep.transport.core.messages import MESSAGE_LIMIT_BYTES


class Tunnel:
    """A manager's and a node's multiplexer, connected in memory."""

    def __init__(self) -> None:
        self._accepted: asyncio.Queue[TunnelStream] = asyncio.Queue()
        self.manager = Multiplexer()
        self.node = Multiplexer(lambda stream, _: self._accepted.put_nowait(stream))
        self.pumps = [
            asyncio.create_task(self.node.receive(start_mtu_probes(self.manager.send()))),
            asyncio.create_task(self.manager.receive(start_mtu_probes(self.node.send()))),
        ]

    async def open(self) -> tuple[TunnelStream, TunnelStream]:
        """Return the manager's and the node's end of a new stream."""
        return self.manager.open(RequestHead()), await self._accepted.get()


async def start_mtu_probes(packets: AsyncIterator[Packet]) -> AsyncIterator[Packet]:
    async for packet in packets:
        assert packet.ByteSize() < MESSAGE_LIMIT_BYTES
        yield packet


@pytest_asyncio.fixture
async def tunnel() -> AsyncIterator[Tunnel]:
    tunnel = Tunnel()
    yield tunnel
    await cancel(*tunnel.pumps)


async def read_all(stream: TunnelStream, limit: int = WINDOW_BYTES) -> bytes:
    chunks = []
    while chunk := await stream.read(limit):
        assert len(chunk) <= limit
        chunks.append(chunk)
    return b"".join(chunks)


async def write_all(stream: TunnelStream, data: bytes) -> None:
    await stream.write(data)
    stream.write_eof()


async def packets_of(*frames: Frame) -> AsyncIterator[Packet]:
    yield Packet(frames=frames)


async def test_response_follows_a_half_close(tunnel: Tunnel) -> None:
    near, far = await tunnel.open()
    await write_all(near, b"question")

    assert await read_all(far) == b"question"
    far.write_head(ResponseHead(status=200))
    await write_all(far, b"answer")
    far.close()

    assert (await near.read_response()).status == 200
    assert await read_all(near) == b"answer"
    await near.closed()
    assert (len(tunnel.manager), len(tunnel.node), near.is_cut) == (0, 0, False)


async def test_streams_keep_their_bytes_apart_in_both_directions(tunnel: Tunnel) -> None:
    pairs = [await tunnel.open() for _ in range(3)]
    flows = [(*ends, os.urandom(5_000_001)) for pair in pairs for ends in (pair, pair[::-1])]

    results = await asyncio.gather(
        *(read_all(target, 300_000) for _, target, _ in flows),
        *(write_all(source, data) for source, _, data in flows),
    )

    assert results[: len(flows)] == [data for _, _, data in flows]


async def test_unread_stream_blocks_only_its_own_writer(tunnel: Tunnel) -> None:
    (stalled, stalled_source), (near, far) = await tunnel.open(), await tunnel.open()
    data = bytes(4 * WINDOW_BYTES)
    blocked = asyncio.create_task(stalled_source.write(data))

    received, _ = await asyncio.gather(read_all(near), write_all(far, data))

    assert (len(received), blocked.done()) == (len(data), False)
    stalled.close()
    with pytest.raises(ConnectionResetError):
        await blocked


async def test_write_that_takes_several_packets_arrives_whole(tunnel: Tunnel) -> None:
    """Otherwise an error frame could land in the middle of a frame of output."""
    near, far = await tunnel.open()

    await far.write(bytes(500_000))

    assert len(await near.read()) == 500_000


async def test_close_without_eof_fails_the_reader_after_the_data(tunnel: Tunnel) -> None:
    near, far = await tunnel.open()
    await far.write(b"part")
    far.close()
    far.write_eof()

    assert await near.read() == b"part"
    with pytest.raises(StreamBroken):
        await near.read()


async def test_end_of_the_tunnel_cuts_its_streams(tunnel: Tunnel) -> None:
    near, _ = await tunnel.open()

    tunnel.node.close()

    for stream in (near, tunnel.manager.open(RequestHead())):
        with pytest.raises(StreamBroken):
            await stream.read_response()
        assert stream.is_cut


async def test_node_cannot_open_a_stream() -> None:
    manager = Multiplexer()

    with pytest.raises(TunnelProtocolError):
        await manager.receive(packets_of(Frame(stream_id=1, request=RequestHead())))

    assert manager.is_closed


async def test_data_beyond_the_window_closes_the_tunnel() -> None:
    manager = Multiplexer()
    frame = Frame(stream_id=manager.open(RequestHead()).id, data=bytes(WINDOW_BYTES))

    with pytest.raises(TunnelProtocolError):
        await manager.receive(packets_of(frame, frame))
