"""Lines for log servers, out of the monitor's records."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st
from msgspec import msgpack

from engine.core.logs.line_reader import MAX_LINE_BYTES, BufferedOutput, LineReader, LogLine

STAMP = b"2026-01-02T15:04:05.123456789+00:00"


def record(stream: str, kind: str, text: bytes) -> bytes:
    """Return one record of the monitor."""
    return b"%b %b %b %b\n" % (STAMP, stream.encode(), kind.encode(), text)


def test_pieces_become_one_line() -> None:
    """Those of the other stream in between are lines of their own."""
    block = (
        record("stdout", "P", b"a\rb")
        + record("stderr", "F", b"other")
        + record("stdout", "F", b"c")
    )

    lines = LineReader().feed(block)

    assert lines == [LogLine(b"stderr", STAMP, b"other"), LogLine(b"stdout", STAMP, b"a\rbc")]


def test_a_long_line_goes_out_in_numbered_pieces() -> None:
    """Cut where Docker cuts it."""
    text = b"x" * (2 * MAX_LINE_BYTES + 1)

    lines = LineReader().feed(record("stdout", "F", text))

    assert [(len(line.text), line.ordinal, line.is_last) for line in lines] == [
        (MAX_LINE_BYTES, 1, False),
        (MAX_LINE_BYTES, 2, False),
        (1, 3, True),
    ]


def test_what_never_ended_comes_last() -> None:
    """A prompt, for example."""
    reader = LineReader()

    assert reader.feed(record("stdout", "P", b"name? ")) == []
    assert reader.flush() == [LogLine(b"stdout", STAMP, b"name? ")]
    assert reader.flush() == []


def test_what_is_no_record_is_left_out() -> None:
    """A log that somebody edited must not stop the rest."""
    assert LineReader().feed(b"\nhello\n" + record("stdout", "F", b"x")) == [
        LogLine(b"stdout", STAMP, b"x")
    ]


@given(
    st.lists(st.tuples(st.sampled_from(["stdout", "stderr"]), st.sampled_from("PF"), st.text())),
    st.lists(st.integers(0, 500)),
)
def test_another_reader_goes_on_at_any_cut(
    records: list[tuple[str, str, str]], cuts: list[int]
) -> None:
    """A daemon that died between two blocks leaves what the next one needs."""
    log = b"".join(
        record(stream, kind, text.replace("\n", "").encode()) for stream, kind, text in records
    )
    whole = LineReader()
    expected = whole.feed(log) + whole.flush()

    held, found, start = BufferedOutput(), [], 0
    for end in [*sorted(cuts), len(log)]:
        reader = LineReader(held)
        found += reader.feed(log[start:end])
        held = msgpack.decode(msgpack.encode(reader.buffered), type=BufferedOutput)
        start = max(start, end)

    found += LineReader(held).flush()
    assert sorted(expected) == sorted(found)
