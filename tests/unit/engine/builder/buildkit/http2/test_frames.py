"""Frames come whole out of any pieces, and what is no HTTP/2 is refused."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.builder.buildkit.http2.frames import (
    PADDED,
    PRIORITY,
    BadFrame,
    FrameReader,
    Kind,
    MessageReader,
    pack,
    pack_message,
    unpadded,
)

PIECES = st.lists(st.integers(1, 50), min_size=1, max_size=20)


def cut(data: bytes, sizes: list[int]) -> list[bytes]:
    """Return the data in pieces of these sizes, again and again."""
    pieces, at, turn = [], 0, 0
    while at < len(data):
        size = sizes[turn % len(sizes)]
        pieces.append(data[at : at + size])
        at, turn = at + size, turn + 1
    return pieces


@given(st.lists(st.binary(max_size=60), max_size=8), PIECES)
def test_frames_survive_any_cut(payloads: list[bytes], sizes: list[int]) -> None:
    sent = b"".join(pack(Kind.DATA, 1, 2 * n + 1, each) for n, each in enumerate(payloads))
    reader = FrameReader(60)

    found = [frame for piece in cut(sent, sizes) for frame in reader.feed(piece)]

    assert [(0, 1, 2 * n + 1, each) for n, each in enumerate(payloads)] == found


@given(st.lists(st.binary(max_size=60), max_size=8), PIECES)
def test_messages_survive_any_cut(messages: list[bytes], sizes: list[int]) -> None:
    sent = b"".join(map(pack_message, messages))
    reader = MessageReader(60)

    found = [message for piece in cut(sent, sizes) for message in reader.feed(piece)]

    assert messages == found


def test_frame_longer_than_agreed_is_refused() -> None:
    reader = FrameReader(10)

    with pytest.raises(BadFrame, match="11 bytes"):
        list(reader.feed(pack(Kind.DATA, 0, 1, b"x" * 11)))


@pytest.mark.parametrize("head", [b"\x01\0\0\0\x01x", b"\0\0\0\0\x0bx"])
def test_compressed_or_long_message_is_refused(head: bytes) -> None:
    with pytest.raises(BadFrame):
        MessageReader(10).feed(head)


def test_padding_and_priority_are_taken_off() -> None:
    assert b"ab" == unpadded(PADDED | PRIORITY, b"\x03" + b"p" * 5 + b"ab" + b"\0" * 3)


@pytest.mark.parametrize("payload", [b"", b"\x02a"])
def test_padding_longer_than_its_frame_is_refused(payload: bytes) -> None:
    with pytest.raises(BadFrame):
        unpadded(PADDED, payload)
