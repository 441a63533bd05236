"""Render log records for clients."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from engine.core.timestamps import format_utc, parse_timestamp
from engine.logs.core.log_renderer import LogQuery, LogRenderer
from engine.logs.core.partial_lines import MAX_LINE_BYTES
from skep.api.frames import Stream
from skep.api.types.monitoring.logs import LogPosition
from tests.support.frame_decoder import FrameDecoder

STAMP = b"2024-01-01T00:00:00.000000000"
LATER = b"2024-01-01T00:00:01.000000000"


def record(text: bytes, kind: bytes = b"stdout F", stamp: bytes = STAMP) -> bytes:
    """Return one record as the monitor writes it."""
    return stamp + b"+00:00 " + kind + b" " + text + b"\n"


def render(query: LogQuery, log: bytes, cuts: Iterable[int] = ()) -> bytes:
    """Render a log that arrives in blocks split at the given offsets."""
    renderer = LogRenderer(query)
    edges = sorted({0, len(log), *(min(cut, len(log)) for cut in cuts)})
    blocks = [log[a:b] for a, b in pairwise(edges)]
    return b"".join(renderer.feed(block) for block in blocks)


def frames(wire: bytes) -> list[tuple[Stream, bytes]]:
    """Decode a multiplexed stream."""
    return list(FrameDecoder().feed(wire))


def test_each_line_is_one_frame_of_its_stream() -> None:
    """Clients that read by frame (docker-py's stream=True) get lines."""
    log = record(b"one") + record(b"two", b"stderr F") + record(b"")

    rendered = frames(render(LogQuery(), log))

    assert rendered == [
        (Stream.STDOUT, b"one\n"),
        (Stream.STDERR, b"two\n"),
        (Stream.STDOUT, b"\n"),
    ]


def test_partial_records_get_no_newline() -> None:
    """The monitor splits long and unterminated lines; the text must be reproduced exactly."""
    log = record(b"ab", b"stdout P") + record(b"X", b"stderr F") + record(b"c")

    rendered = frames(render(LogQuery(), log))

    assert rendered == [(Stream.STDOUT, b"ab"), (Stream.STDERR, b"X\n"), (Stream.STDOUT, b"c\n")]


def test_details_join_partial_records() -> None:
    """`docker service logs` fails with `invalid details format` on a frame without details."""
    log = record(b"ab", b"stdout P") + record(b"X", b"stderr F") + record(b"c") + record(b"d")
    unended = record(b"> ", b"stdout P", LATER)
    renderer = LogRenderer(LogQuery(timestamps=True, details=b"app=x "))

    rendered = frames(b"".join(renderer.feed(log[at : at + 9]) for at in range(0, len(log), 9)))
    held = renderer.feed(unended), renderer.position

    assert rendered == [
        (Stream.STDERR, STAMP + b"Z app=x X\n"),
        (Stream.STDOUT, STAMP + b"Z app=x abc\n"),
        (Stream.STDOUT, STAMP + b"Z app=x d\n"),
    ]
    assert held == (b"", LogPosition(parse_timestamp(f"{STAMP.decode()}Z"), 3))
    assert frames(renderer.flush()) == [(Stream.STDOUT, LATER + b"Z app=x > \n")]


def test_details_split_an_overlong_line() -> None:
    """The limit bounds the memory for one line."""
    log = record(b"y" * 8000, b"stdout P") * 40
    renderer = LogRenderer(LogQuery(details=b"app=x "))

    first, rest = frames(renderer.feed(log)), frames(renderer.flush())

    assert [len(text) > MAX_LINE_BYTES for _, text in first] == [True]
    assert all(text.startswith(b"app=x y") for _, text in [*first, *rest])
    assert sum(text.count(b"y") for _, text in [*first, *rest]) == 40 * 8000


def test_details_keep_a_progress_bar_on_one_line() -> None:
    """A carriage return does not end a record."""
    log = record(b"10%\r", b"stdout P") + record(b"20%\rdone")

    renderer = LogRenderer(LogQuery(details=b"app=x "))

    assert frames(renderer.feed(log)) == [(Stream.STDOUT, b"app=x 10%\r20%\rdone\n")]


def test_tty_log_is_sent_without_frames() -> None:
    """With a TTY, the client writes the bytes directly to its terminal (API 1.24)."""
    log = record(b"$ ", b"stdout P") + record(b"ls\r")

    assert render(LogQuery(raw=True), log) == b"$ ls\r\n"


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        (LogQuery(stderr=False), [(Stream.STDOUT, b"o\n")]),
        (LogQuery(stdout=False), [(Stream.STDERR, b"e\n")]),
    ],
)
def test_unrequested_streams_are_omitted(
    query: LogQuery, expected: list[tuple[Stream, bytes]]
) -> None:
    log = record(b"o") + record(b"e", b"stderr F")

    assert frames(render(query, log)) == expected


def test_timestamps_are_utc_with_nine_digits_once_per_line() -> None:
    """Docker's clients parse fixed-width RFC3339Nano; continued records get no second timestamp."""
    late = b"2024-01-01T02:30:00.000000001+02:30 stdout F other zone\n"
    log = record(b"a", b"stdout P") + record(b"b") + late

    rendered = render(LogQuery(timestamps=True, raw=True), log)

    assert rendered == (
        b"2024-01-01T00:00:00.000000000Z ab\n2024-01-01T00:00:00.000000001Z other zone\n"
    )


def test_details_come_between_timestamp_and_text() -> None:
    """`docker logs --details -t`."""
    query = LogQuery(timestamps=True, raw=True, details=b"app=x ")

    assert render(query, record(b"text")) == STAMP + b"Z app=x text\n"


def _numbered(seconds: Iterable[int]) -> bytes:
    return b"".join(
        record(b"%d" % second, stamp=b"2024-01-01T00:00:%02d.000000000" % second)
        for second in seconds
    )


def test_since_and_until_are_inclusive() -> None:
    since = parse_timestamp("2024-01-01T00:00:03Z")
    until = parse_timestamp("2024-01-01T00:00:05Z")
    query = LogQuery(since_ns=since, until_ns=until, raw=True)

    assert render(query, _numbered(range(10))) == b"3\n4\n5\n"


@given(st.lists(st.integers(0, 1000), max_size=6))
def test_time_range_does_not_depend_on_block_boundaries(cuts: list[int]) -> None:
    """Blocks inside the range take a fast path, which must give the same output."""
    since = parse_timestamp("2024-01-01T00:00:03Z")
    until = parse_timestamp("2024-01-01T00:00:15Z")
    query = LogQuery(since_ns=since, until_ns=until, raw=True)

    rendered = render(query, _numbered(range(20)), cuts)

    assert rendered == b"".join(b"%d\n" % second for second in range(3, 16))


@given(
    st.lists(st.integers(0, 4), max_size=30),
    st.lists(st.integers(0, 2000), max_size=6),
    st.lists(st.integers(0, 2000), max_size=6),
    st.integers(0, 6),
    st.booleans(),
)
def test_resuming_from_a_position_returns_exactly_the_rest(
    seconds: list[int], cuts: list[int], later_cuts: list[int], blocks: int, timestamps: bool
) -> None:
    """Many lines may share a timestamp, as lines written together do."""
    log = _numbered(sorted(seconds))
    query = LogQuery(raw=not timestamps, timestamps=timestamps)
    renderer = LogRenderer(query)
    sent = b"".join(renderer.feed(block) for block in [*_cut(log, cuts)][:blocks])
    position = renderer.position
    if position is not None:
        query = replace(query, since_ns=position.moment_ns, skip=position.count)
    else:
        assert sent == b""

    assert render(LogQuery(raw=not timestamps, timestamps=timestamps), log) == sent + render(
        query, log, later_cuts
    )


def _cut(log: bytes, cuts: list[int]) -> Iterator[bytes]:
    offsets = sorted({min(cut, len(log)) for cut in cuts})
    for start, end in zip([0, *offsets], [*offsets, len(log)], strict=True):
        yield log[start:end]


def test_reading_ends_at_the_first_line_after_until() -> None:
    """A follower with `until` in the past must stop reading."""
    renderer = LogRenderer(LogQuery(until_ns=parse_timestamp("2024-01-01T00:00:01Z")))

    renderer.feed(_numbered([0, 1, 2]))

    assert renderer.finished
    assert renderer.feed(_numbered([0])) == b""


def test_malformed_records_are_skipped() -> None:
    """A power cut may leave a torn record in the middle of the log."""
    log = record(b"one") + b"\0\0\0garbage\n" + b"\n" + record(b"two")

    assert frames(render(LogQuery(), log)) == [(Stream.STDOUT, b"one\n"), (Stream.STDOUT, b"two\n")]


def test_timestamped_frames_have_correct_lengths() -> None:
    """Blocks of full lines take a fast path; a block with a partial record does not."""
    plain = record(b"a") + record(b"bc", b"stderr F")
    query = LogQuery(timestamps=True)

    assert frames(render(query, plain)) == [
        (Stream.STDOUT, STAMP + b"Z a\n"),
        (Stream.STDERR, STAMP + b"Z bc\n"),
    ]
    assert frames(render(query, record(b"x", b"stdout P") + plain)) == [
        (Stream.STDOUT, STAMP + b"Z x"),
        (Stream.STDOUT, b"a\n"),
        (Stream.STDERR, STAMP + b"Z bc\n"),
    ]


TEXT = st.binary(max_size=60).map(lambda text: text.replace(b"\n", b""))
RECORDS = st.lists(
    st.tuples(st.sampled_from([b"stdout F", b"stderr F", b"stdout P", b"stderr P"]), TEXT)
)


@given(RECORDS, st.lists(st.integers(0, 3000), max_size=8), st.booleans())
def test_streams_round_trip_for_any_bytes_and_block_boundaries(
    records: list[tuple[bytes, bytes]],
    cuts: list[int],
    plain: bool,
) -> None:
    """Covers both the fast path and the slow path."""
    log = b"".join(record(text, kind) for kind, text in records)
    query = LogQuery() if plain else LogQuery(since_ns=1, until_ns=2**62)
    expected = {
        stream: b"".join(
            text + (b"\n" if kind.endswith(b"F") else b"")
            for kind, text in records
            if kind.startswith(word)
        )
        for stream, word in ((Stream.STDOUT, b"stdout"), (Stream.STDERR, b"stderr"))
    }

    decoded = frames(render(query, log, cuts))

    for stream in (Stream.STDOUT, Stream.STDERR):
        assert b"".join(text for of, text in decoded if of == stream) == expected[stream]


@given(st.integers(-(2**55), 2**62))
def test_timestamps_have_fixed_width_and_round_trip(moment_ns: int) -> None:
    """Comparing timestamps as text is only correct if they all have the same width."""
    text = format_utc(moment_ns)

    assert len(text) == 29
    assert parse_timestamp(text) == moment_ns
