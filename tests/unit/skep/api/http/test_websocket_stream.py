"""WebSocket framing, limits and close codes, with the examples of RFC 6455."""

from __future__ import annotations

import asyncio
from itertools import cycle

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.api.http.websocket_stream import FRAME_LIMIT_BYTES, WebSocketStream, accept_key


class FakeConnection:
    """Delivers the client's chunks, then EOF, and records the server's bytes."""

    def __init__(self, *chunks: bytes) -> None:
        self._chunks = iter(chunks)
        self.written = b""

    async def read(self, _limit: int) -> bytes:
        return next(self._chunks, b"")

    async def write(self, data: bytes) -> None:
        self.written += data


def masked(first: int, payload: bytes, mask: bytes = b"\x37\xfa\x21\x3d") -> bytes:
    """Return a client's frame."""
    size = len(payload)
    if size < 126:
        head = bytes((first, 0x80 | size))
    elif size < 1 << 16:
        head = bytes((first, 0x80 | 126)) + size.to_bytes(2, "big")
    else:
        head = bytes((first, 0x80 | 127)) + size.to_bytes(8, "big")
    return head + mask + bytes(byte ^ key for byte, key in zip(payload, cycle(mask)))


async def receive(*chunks: bytes) -> tuple[bytes, bytes]:
    """Return the data read from a client's chunks, and the server's response."""
    connection = FakeConnection(*chunks)
    stream = WebSocketStream(connection)
    data = b""
    while chunk := await stream.read():
        data += chunk
    return data, connection.written


def test_accept_key_matches_the_rfc_example() -> None:
    """Source: RFC 6455, section 1.3."""
    assert accept_key("dGhlIHNhbXBsZSBub25jZQ==") == "s3pPLMBiTxaQ9kYGzzhZRbK+xOo="


async def test_masked_frame_of_the_rfc_is_decoded() -> None:
    """Source: RFC 6455, section 5.7."""
    assert await receive(bytes.fromhex("818537fa213d7f9f4d5158")) == (b"Hello", b"")


@pytest.mark.parametrize(
    ("size", "head"),
    [(5, "8205"), (256, "827e0100"), (65536, "827f0000000000010000")],
)
async def test_server_frames_are_not_masked(size: int, head: str) -> None:
    """Source: RFC 6455, section 5.7: the three widths of a length."""
    connection = FakeConnection()

    await WebSocketStream(connection).write(bytes(size))

    assert connection.written == bytes.fromhex(head) + bytes(size)


async def test_text_frames_carry_invalid_utf8_in_both_directions() -> None:
    connection = FakeConnection(masked(0x81, b"\xff"))
    stream = WebSocketStream(connection, is_text=True)

    await stream.write(await stream.read())

    assert connection.written == b"\x81\x01\xff"


@given(
    payloads=st.lists(st.binary(max_size=70_000), max_size=4),
    mask=st.binary(min_size=4, max_size=4),
    step=st.integers(1, 5000),
)
def test_frames_may_be_split_at_any_byte(payloads: list[bytes], mask: bytes, step: int) -> None:
    wire = b"".join(masked(0x82, payload, mask) for payload in payloads)
    chunks = [wire[offset : offset + step] for offset in range(0, len(wire), step)]

    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        assert runner.run(receive(*chunks)) == (b"".join(payloads), b"")


async def test_ping_between_fragments_gets_a_pong() -> None:
    """Source: RFC 6455, section 5.4."""
    wire = masked(0x01, b"a") + masked(0x89, b"?") + masked(0x80, b"b")

    assert await receive(wire) == (b"ab", b"\x8a\x01?")


@pytest.mark.parametrize(
    ("payload", "response"), [(b"", b"\x88\x00"), (b"\x03\xe9bye", b"\x88\x02\x03\xe9")]
)
async def test_close_code_is_echoed(payload: bytes, response: bytes) -> None:
    assert await receive(masked(0x88, payload) + masked(0x82, b"late")) == (b"", response)


async def test_frame_at_the_size_limit_is_accepted() -> None:
    payload = bytes(FRAME_LIMIT_BYTES)

    assert await receive(masked(0x82, payload)) == (payload, b"")


@pytest.mark.parametrize(
    ("wire", "code"),
    [
        (bytes.fromhex("810548656c6c6f"), 1002),  # not masked
        (masked(0xC2, b"x"), 1002),  # a reserved bit
        (masked(0x83, b"x"), 1002),  # an unknown opcode
        (masked(0x89, bytes(126)), 1002),  # an oversized ping
        (masked(0x09, b"x"), 1002),  # a fragmented ping
        (masked(0x80, b"x"), 1002),  # a continuation without a first fragment
        (masked(0x02, b"x") + masked(0x82, b"x"), 1002),  # a new message inside another
        (b"\x82\xff" + (FRAME_LIMIT_BYTES + 1).to_bytes(8, "big"), 1009),
        (b"\x82\xff" + (1 << 40).to_bytes(8, "big"), 1009),
    ],
)
async def test_invalid_frame_closes_with_its_code(wire: bytes, code: int) -> None:
    _, response = await receive(wire)

    assert response == b"\x88\x02" + code.to_bytes(2, "big")
