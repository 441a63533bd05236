"""The HTTP/2 core, with `h2` as an independent peer and with frames built by hand."""

from __future__ import annotations

from contextlib import suppress

import h2.config
import h2.connection
import h2.events
import pytest
from h2.settings import SettingCodes
from hypothesis import given, settings
from hypothesis import strategies as st

from bench.fuzz.http2_frames import END_HEADERS, PADDED, PREFACE, FrameType, pack, pack_settings
from bench.fuzz.targets.rpc import FRAME_WORDS
from skep.transport.core.frame_reader import OVERHEAD_FRAME_LIMIT
from skep.transport.core.frames import FRAME_LIMIT_BYTES, ErrorCode, Http2Error
from skep.transport.core.header_blocks import encode_block
from skep.transport.core.http2 import (
    MAX_STREAMS,
    STREAM_WINDOW_BYTES,
    UNREAD_LIMIT_BYTES,
    Http2Connection,
    Http2Stream,
)

REQUEST = [(":method", "POST"), (":scheme", "https"), (":path", "/t/A"), (":authority", "a")]
RESPONSE = [(":status", "200")]
BLOCK = b"\x20" + encode_block(REQUEST)
PING = pack(FrameType.PING, 0, 0, bytes(8))


class Pair:
    """The core and h2, connected by a network that delivers pieces of a given size."""

    def __init__(self, *, is_server: bool, piece_bytes: int = 1 << 20) -> None:
        self.ours = Http2Connection(Http2Stream if is_server else None)
        self.peer = h2.connection.H2Connection(h2.config.H2Configuration(client_side=is_server))
        self.peer.initiate_connection()
        self.streams: dict[int, Http2Stream] = {}
        self.events: list[h2.events.Event] = []
        self._piece_bytes = piece_bytes

    def exchange(self) -> None:
        while (data := self.peer.data_to_send()) or self.ours.output_bytes:
            for start in range(0, len(data), self._piece_bytes):
                for stream in self.ours.receive(data[start : start + self._piece_bytes], 0):
                    self.streams[stream.id] = stream
            self.events += self.peer.receive_data(bytes(self.ours.take_output()))


def open_server() -> Http2Connection[Http2Stream]:
    server = Http2Connection(Http2Stream)
    server.receive(PREFACE + pack_settings({}), 0)
    server.take_output()
    return server


def open_stream(server: Http2Connection[Http2Stream], stream_id: int) -> Http2Stream:
    (stream,) = server.receive(pack(FrameType.HEADERS, END_HEADERS, stream_id, BLOCK), 0)
    return stream


def fill(server: Http2Connection[Http2Stream], stream: Http2Stream, size_bytes: int) -> None:
    frame = pack(FrameType.DATA, 0, stream.id, bytes(FRAME_LIMIT_BYTES))
    for _ in range(size_bytes // FRAME_LIMIT_BYTES):
        server.receive(frame, 0)


@settings(max_examples=40, deadline=None)
@given(
    requests=st.lists(
        st.tuples(
            st.sampled_from(["", "a", "b" * 600]),
            st.lists(
                st.tuples(st.binary(max_size=50), st.none() | st.integers(0, 255)), max_size=3
            ),
            st.booleans(),
        ),
        max_size=6,
    ),
    piece_bytes=st.integers(1, 500),
)
def test_requests_of_h2_arrive_however_they_are_split_padded_and_indexed(requests, piece_bytes):
    """Until h2 has seen the settings, it uses its dynamic table."""
    pair = Pair(is_server=True, piece_bytes=piece_bytes)
    for number, (value, pieces, is_flushed) in enumerate(requests):
        stream_id = 2 * number + 1
        pair.peer.send_headers(stream_id, [*REQUEST, ("x", value)], priority_weight=number or None)
        for data, padding in pieces:
            pair.peer.send_data(stream_id, data, pad_length=padding)
        pair.peer.end_stream(stream_id)
        if is_flushed:
            pair.exchange()
    pair.exchange()

    assert [(s.headers, s.received, s.is_remote_closed) for s in pair.streams.values()] == [
        ({**dict(REQUEST), "x": value}, b"".join(data for data, _ in pieces), True)
        for value, pieces, _ in requests
    ]


@settings(max_examples=25, deadline=None)
@given(
    windows=st.lists(st.integers(1_000, 100_000), min_size=1, max_size=5), is_server=st.booleans()
)
def test_sender_stays_within_windows_that_h2_changes(windows, is_server):
    """h2 raises an error for data beyond a window."""
    pair, body, sent = Pair(is_server=is_server), bytes(range(256)) * 600, 0
    if is_server:
        pair.peer.send_headers(1, REQUEST)
        pair.exchange()
        pair.ours.send_headers(stream := pair.streams[1], encode_block(RESPONSE))
    else:
        pair.ours.open_stream(stream := Http2Stream(), encode_block(REQUEST))
    while sent < len(body):
        if windows:
            pair.peer.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: windows.pop()})
        pair.exchange()
        chunk = body[sent : sent + pair.ours.get_send_window(stream)]
        pair.ours.send_data(stream, chunk)
        sent += len(chunk)
        pair.exchange()
        pair.peer.increment_flow_control_window(len(chunk))
        pair.peer.increment_flow_control_window(len(chunk), stream.id)

    events = [event for event in pair.events if isinstance(event, h2.events.DataReceived)]
    assert b"".join(event.data for event in events) == body


def test_window_returns_only_when_data_is_consumed():
    pair = Pair(is_server=True)
    pair.exchange()
    pair.peer.send_headers(1, REQUEST)
    while pair.peer.local_flow_control_window(1):
        pair.peer.send_data(1, bytes(FRAME_LIMIT_BYTES))
        pair.exchange()
    assert len(pair.streams[1].received) == STREAM_WINDOW_BYTES

    pair.ours.consume(pair.streams[1], STREAM_WINDOW_BYTES)
    pair.exchange()

    assert pair.peer.local_flow_control_window(1) == STREAM_WINDOW_BYTES


def test_client_gets_trailers_and_learns_which_streams_a_goaway_refuses():
    pair, served, refused = Pair(is_server=False), Http2Stream(), Http2Stream()
    for stream in (served, refused):
        pair.ours.open_stream(stream, encode_block(REQUEST))
    pair.exchange()
    pair.peer.send_headers(served.id, RESPONSE)
    pair.peer.send_headers(served.id, [("grpc-status", "0")], end_stream=True)
    pair.peer.close_connection(last_stream_id=served.id)

    pair.ours.receive(pair.peer.data_to_send(), 0)

    assert (served.trailers, served.reset_code) == ({"grpc-status": "0"}, None)
    assert refused.reset_code == ErrorCode.REFUSED_STREAM
    assert not pair.ours.may_open_stream()


def test_header_block_may_continue_in_further_frames():
    first = pack(FrameType.HEADERS, 0, 1, BLOCK[:7])
    last = pack(FrameType.CONTINUATION, END_HEADERS, 1, BLOCK[7:])

    (stream,) = open_server().receive(first + last, 0)

    assert stream.headers == dict(REQUEST)


def test_stream_that_exceeds_its_window_is_reset():
    server = open_server()
    stream = open_stream(server, 1)

    fill(server, stream, STREAM_WINDOW_BYTES + FRAME_LIMIT_BYTES)

    assert stream.reset_code == ErrorCode.FLOW_CONTROL_ERROR


def test_unread_data_of_a_connection_has_a_limit():
    server = open_server()
    streams = [open_stream(server, 2 * number + 1) for number in range(17)]

    for stream in streams:
        fill(server, stream, UNREAD_LIMIT_BYTES // 16)

    assert [stream.reset_code for stream in streams] == [None] * 16 + [ErrorCode.ENHANCE_YOUR_CALM]


def test_stream_beyond_the_limit_is_refused():
    server = open_server()
    for number in range(MAX_STREAMS):
        open_stream(server, 2 * number + 1)
    stream_id = 2 * MAX_STREAMS + 1

    assert not server.receive(pack(FrameType.HEADERS, END_HEADERS, stream_id, BLOCK), 0)
    assert server.take_output() == pack(FrameType.RST_STREAM, 0, stream_id, (7).to_bytes(4))


@pytest.mark.parametrize(
    "frame",
    [
        PING,
        pack_settings({}),
        pack(FrameType.RST_STREAM, 0, 1, bytes(4)),
        pack(FrameType.DATA, 0, 1),
        pack(0xEE, 0, 0),
    ],
)
def test_flood_of_frames_without_content_ends_the_connection(frame):
    server = open_server()
    open_stream(server, 1)
    server.receive(frame * OVERHEAD_FRAME_LIMIT, 2)
    server.receive(frame * OVERHEAD_FRAME_LIMIT, 4)

    with pytest.raises(Http2Error, match="too many frames"):
        server.receive(frame, 4.5)


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (pack(FrameType.DATA, 0, 1, bytes(FRAME_LIMIT_BYTES + 1))[:9], "a frame has 16385 bytes"),
        (pack(FrameType.DATA, 0, 3, b"x"), "never opened"),
        (pack(FrameType.DATA, PADDED, 1, b"\x05x"), "padding"),
        (pack(FrameType.HEADERS, END_HEADERS, 2, BLOCK), "never opened"),
        (pack(FrameType.HEADERS, 0, 3) + PING, "interrupts"),
        (
            pack(FrameType.HEADERS, 0, 3, bytes(16384)) + pack(FrameType.CONTINUATION, 0, 3, b"x"),
            "too long",
        ),
        (pack(FrameType.HEADERS, END_HEADERS, 3, b"\xbe"), "invalid"),  # a dynamic entry
        (pack(FrameType.HEADERS, END_HEADERS, 3, b"\x3f\x10"), "invalid"),  # a larger table
        (pack(FrameType.HEADERS, END_HEADERS, 3, b"\x20" * 3), "size updates"),
        (pack(FrameType.PUSH_PROMISE, END_HEADERS, 1, bytes(4)), "unexpected"),
        (pack(FrameType.WINDOW_UPDATE, 0, 0, b"\x7f\xff\xff\xff"), "too large"),
        (pack_settings({4: 1 << 31}), "too large"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_violation_ends_the_connection(data, reason):
    server = open_server()
    open_stream(server, 1)

    with pytest.raises(Http2Error, match=reason):
        server.receive(data, 0)


@settings(max_examples=150, deadline=None)
@given(st.lists(st.sampled_from(FRAME_WORDS) | st.binary(max_size=12), max_size=8))
def test_any_input_is_processed_or_refused(words):
    server = open_server()

    with suppress(Http2Error):
        server.receive(b"".join(words), 0)

    assert all(stream.reset_code is None for stream in server.streams.values())
