"""Frames and gRPC messages are reassembled from any chunks, within their size limits."""

from __future__ import annotations

import asyncio
from itertools import cycle

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bench.fuzz.http2_frames import FrameType, pack
from skep.transport.core.messages import pack_message
from skep.transport.h2.call import MESSAGE_LIMIT_BYTES, Call
from skep.transport.h2.client import GrpcClient
from skep.transport.h2.limits import FRAME_LIMIT_BYTES, FrameBatcher, ProtocolViolation

CHUNK_SIZES = st.lists(st.integers(1, 50), min_size=1, max_size=20)


def new_call() -> Call:
    """Return a call on a connection that is never served."""
    return Call(GrpcClient(transport=None), 1, ())


def split(data: bytes, sizes: list[int]) -> list[bytes]:
    """Split the data into chunks, cycling through the sizes."""
    chunks, offset, size_cycle = [], 0, cycle(sizes)
    while offset < len(data):
        chunks.append(data[offset : offset + next(size_cycle)])
        offset += len(chunks[-1])
    return chunks


@given(st.lists(st.binary(max_size=60), max_size=8), CHUNK_SIZES)
def test_frames_may_be_split_at_any_byte(payloads: list[bytes], sizes: list[int]) -> None:
    frames = b"".join(pack(FrameType.DATA, 1, 1, payload) for payload in payloads)
    goaway = pack(FrameType.GOAWAY, 0, 0, (7).to_bytes(4) + bytes(4))
    batcher = FrameBatcher()

    chunks = split(frames + goaway + frames, sizes)
    batches = [batch for chunk in chunks for batch in batcher.feed(chunk, streams=())]

    at_goaway = batches.index(7)
    assert b"".join(batches[:at_goaway]) == b"".join(batches[at_goaway + 1 :]) == frames


def test_flood_of_empty_frames_is_cut_into_small_batches() -> None:
    frame = pack(FrameType.DATA, 0, 1)

    batches = list(FrameBatcher().feed(frame * 10_000, streams=()))

    assert max(map(len, batches)) < 200 * len(frame)


@given(st.lists(st.binary(max_size=60), max_size=8), CHUNK_SIZES)
def test_messages_may_be_split_at_any_byte(messages: list[bytes], sizes: list[int]) -> None:
    wire = b"".join(map(pack_message, messages))
    call = new_call()

    for chunk in split(wire, sizes):
        call.feed(chunk)
    call.end_input()

    assert asyncio.run(call.receive()) == messages


def test_oversized_frame_is_rejected_by_its_header() -> None:
    header = pack(FrameType.DATA, 0, 1, bytes(FRAME_LIMIT_BYTES + 1))[:9]

    with pytest.raises(ProtocolViolation, match=f"{FRAME_LIMIT_BYTES + 1} bytes"):
        list(FrameBatcher().feed(header, streams=()))


@pytest.mark.parametrize(
    "prefix", [b"\x01\0\0\0\x01x", b"\0" + (MESSAGE_LIMIT_BYTES + 1).to_bytes(4)]
)
def test_compressed_or_oversized_message_is_rejected(prefix: bytes) -> None:
    with pytest.raises(ProtocolViolation):
        new_call().feed(prefix)
