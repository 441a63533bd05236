"""Reassemble the monitor's records into lines for remote log drivers."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st
from msgspec import msgpack

from engine.logs.core.line_reader import MAX_LINE_BYTES, BufferedOutput, LineReader, LogLine

STAMP = b"2026-01-02T15:04:05.123456789+00:00"


def record(stream: str, kind: str, text: bytes) -> bytes:
    """Return one record of the monitor."""
    return b"%b %b %b %b\n" % (STAMP, stream.encode(), kind.encode(), text)


def test_partial_records_are_joined() -> None:
    """Interleaved records of the other stream remain separate lines."""
    block = (
        record("stdout", "P", b"a\rb")
        + record("stderr", "F", b"other")
        + record("stdout", "F", b"c")
    )

    lines = LineReader().feed(block)

    assert lines == [LogLine(b"stderr", STAMP, b"other"), LogLine(b"stdout", STAMP, b"a\rbc")]


def test_long_line_is_split_into_numbered_parts() -> None:
    """The limit is Docker's."""
    text = b"x" * (2 * MAX_LINE_BYTES + 1)

    lines = LineReader().feed(record("stdout", "F", text))

    assert [(len(line.text), line.ordinal, line.is_last) for line in lines] == [
        (MAX_LINE_BYTES, 1, False),
        (MAX_LINE_BYTES, 2, False),
        (1, 3, True),
    ]


def test_flush_returns_an_unterminated_line() -> None:
    reader = LineReader()

    assert reader.feed(record("stdout", "P", b"name? ")) == []
    assert reader.flush() == [LogLine(b"stdout", STAMP, b"name? ")]
    assert reader.flush() == []


def test_malformed_records_are_skipped() -> None:
    """An edited log must not stop the delivery of later lines."""
    assert LineReader().feed(b"\nhello\n" + record("stdout", "F", b"x")) == [
        LogLine(b"stdout", STAMP, b"x")
    ]


@given(
    st.lists(st.tuples(st.sampled_from(["stdout", "stderr"]), st.sampled_from("PF"), st.text())),
    st.lists(st.integers(0, 500)),
)
def test_new_reader_resumes_at_any_block_boundary(
    records: list[tuple[str, str, str]], cuts: list[int]
) -> None:
    """The buffered state lets a restarted daemon continue without loss."""
    log = b"".join(
        record(stream, kind, text.replace("\n", "").encode()) for stream, kind, text in records
    )
    whole = LineReader()
    expected = whole.feed(log) + whole.flush()

    state, lines, start = BufferedOutput(), [], 0
    for end in [*sorted(cuts), len(log)]:
        reader = LineReader(state)
        lines += reader.feed(log[start:end])
        state = msgpack.decode(msgpack.encode(reader.buffered), type=BufferedOutput)
        start = max(start, end)

    lines += LineReader(state).flush()
    assert sorted(expected) == sorted(lines)
