"""The HTTP/2 frames that a node, or a holder of a join token, sends to a manager's gRPC port."""

from __future__ import annotations

from bench.fuzz.http2_frames import END_HEADERS, PADDED, PREFACE, FrameType, pack, pack_settings
from bench.fuzz.target import Shape, Target
from skep.transport.core.frames import FRAME_LIMIT_BYTES, Http2Error
from skep.transport.core.http2 import Http2Connection, Http2Stream

_OPEN = pack(FrameType.HEADERS, END_HEADERS, 1, b"\x83\x87\x84")
_FULL_BLOCK_HEADER = pack(FrameType.HEADERS, END_HEADERS, 1, bytes(FRAME_LIMIT_BYTES))[:9]

FRAME_WORDS = (
    _OPEN,
    pack(FrameType.HEADERS, 0, 3, b"\x40\x01a\x01b"),
    pack(FrameType.CONTINUATION, END_HEADERS, 3, b"\xbe"),
    pack(FrameType.HEADERS, END_HEADERS | 1, 1, b"\x20\x88"),
    pack(FrameType.DATA, 0, 1),
    pack(FrameType.DATA, PADDED | 1, 1, b"\x01ab"),
    pack(FrameType.RST_STREAM, 0, 1, bytes(4)),
    pack(FrameType.WINDOW_UPDATE, 0, 1, b"\0\0\0\1"),
    pack(FrameType.PING, 0, 0, bytes(8)),
    pack(FrameType.GOAWAY, 0, 0, bytes(8)),
    pack_settings({4: 0}),
)


def _receive(data: bytes) -> None:
    server = Http2Connection(Http2Stream)
    server.receive(PREFACE + pack_settings({}) + data, 0)


TARGETS = (
    Target(
        name="rpc-frames",
        run=_receive,
        limit_bytes=2 * FRAME_LIMIT_BYTES,  # a TLS record, after an incomplete frame
        shapes=(
            *(Shape(_OPEN, word) for word in FRAME_WORDS),
            *(Shape(_FULL_BLOCK_HEADER, unit) for unit in (b"\x20", b"\x82", b"\xff", b"\x40\0\0")),
            Shape(_FULL_BLOCK_HEADER + b"\0\x01a\xff\xf0\x7e", b"\0"),  # Huffman's shortest code
        ),
        words=FRAME_WORDS,
        refusals=(Http2Error,),
    ),
)
