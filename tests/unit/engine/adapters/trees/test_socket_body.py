"""Reading the rest of a request's body from the client's socket."""

from __future__ import annotations

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.adapters.trees.socket_body import BodyDecoder, BodyError
from skep.api.http.chunks import ChunkScanner


def decode(decoder: BodyDecoder, *reads: bytes) -> bytes:
    """Return the payload of consecutive reads from a socket."""
    buffers = [bytearray(read + b"\nstale") for read in reads]
    return b"".join(
        buffer[: decoder.decode(buffer, len(read))]
        for buffer, read in zip(buffers, reads, strict=True)
    )


@given(st.lists(st.binary(min_size=1, max_size=40), min_size=1), st.data())
def test_decoder_continues_wherever_the_daemon_stopped(
    chunks: list[bytes], data: st.DataObject
) -> None:
    wire, payload_offsets = b"", []
    for chunk in chunks:
        wire += b"%X;name=value\r\n" % len(chunk)
        payload_offsets += range(len(wire), len(wire) + len(chunk))
        wire += chunk + b"\r\n"
    start = data.draw(st.integers(0, len(wire)))
    wire += b"0\r\nTrailer: 1\r\n\r\n"
    scanner = ChunkScanner()
    scanner.find_end(wire[:start])
    if scanner.remaining_bytes is None:
        assert start not in payload_offsets
        return
    cuts = sorted({start, len(wire), *data.draw(st.lists(st.integers(start, len(wire))))})
    decoder = BodyDecoder(scanner.remaining_bytes, is_chunked=True)

    payload = decode(decoder, *(wire[first:last] for first, last in pairwise(cuts)))

    assert payload == bytes(wire[offset] for offset in payload_offsets if offset >= start)
    assert decoder.is_complete


def test_sized_body_ends_at_its_length() -> None:
    decoder = BodyDecoder(5, is_chunked=False)

    assert decode(decoder, b"abc", b"deGET / HTTP/1.1") == b"abcde"
    assert decoder.is_complete


@pytest.mark.parametrize(
    "wire",
    [
        b"\r\n",
        b"-1\r\n",
        b"0x1\r\n",
        b"1_0\r\n",
        b"1\n",
        b"1\r\nab\r\n",
        pytest.param(b"1" * 70_000, id="long size"),
        pytest.param(b"0\r\n" + b"a: b\r\n" * 12_000, id="long trailers"),
    ],
)
def test_malformed_chunks_are_rejected(wire: bytes) -> None:
    with pytest.raises(BodyError):
        decode(BodyDecoder(0, is_chunked=True), wire)
